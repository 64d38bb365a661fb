"""The `report` control: the recent errors, group events and warnings of the brokers, for a failed test's output."""

from __future__ import annotations

import logging
import os
import threading
from collections import deque
from functools import partial
from typing import TYPE_CHECKING, Any, Final

from klamm.control.call import ControlCall
from klamm.control.node_context import NodeContext, per_engine
from klamm.kproto.apis import APIS
from klamm.kproto.errors import KafkaError
from klamm.kproto.message_summary import errors_in, has_errors
from klamm.kproto.schema import Message
from klamm.runtime.reply import Reply
from klamm.server.network.request_counts import is_node
from klamm.server.topic_listing import ImageNames
from klamm.system import real_time

if TYPE_CHECKING:
    from klamm.control import results
    from klamm.control.engine_interface import ReportRow
    from klamm.kproto.message_summary import TopicLookup
    from klamm.kproto.request import RequestContext
    from klamm.server.broker import Broker

_KEPT: Final = 500
_SHOWN: Final = 20
"""The maximum number of entries of each kind in a report. The latest entries are shown."""
_ERRORS_MAX: Final = 3
"""The number of errors that are listed for one response."""
_TITLES: Final = {"errors": "requests with errors", "events": "events of groups", "warnings": "warnings"}


async def report(call: ControlCall, *, since: int | None) -> results.Report:
    """Report what happened after the time `since`, in ms since the epoch.

    A node's entries are lost when the node stops.
    """
    since = since or 0
    seen = await call.cluster.run_on_running_brokers(_report_rows, since)
    result: dict[str, Any] = {}
    lines: list[str] = []
    for kind, title in _TITLES.items():
        of_all = [row for of_broker in seen for row in of_broker[kind]]
        if kind == "warnings":  # nodes in one process share their warnings
            of_all = list({row["id"]: {"time": row["time"], "text": row["text"]} for row in of_all}.values())
        rows = sorted(of_all, key=lambda row: row["time"])
        if kind != "events":  # two events with the same text are still two events
            rows = _without_repetitions(rows)
        result[kind] = rows[-_SHOWN:]
        if rows:
            lines.append(f"{title}{f' (the last {_SHOWN} of {len(rows)})' * (len(rows) > _SHOWN)}:")
            lines += map(_line, result[kind])
    result["faults"] = []
    if "faults" in call.cluster.repeated:
        from klamm.control.faults import FaultLedger

        result["faults"] = await call.cluster.singleton(FaultLedger).describe_since(call.cluster, since)
        lines += ["fault rules:"] * bool(result["faults"]) + [f"  {row['text']}" for row in result["faults"][-_SHOWN:]]
    if down := [str(node_id) for node_id, node in call.cluster.nodes.items() if not node.is_ready]:
        lines.append(f"nodes that are not running: {', '.join(down)}")
    return {
        "errors": result["errors"],
        "events": result["events"],
        "warnings": result["warnings"],
        "faults": result["faults"],
        "text": "\n".join(lines),
    }


async def begin_report(call: ControlCall) -> None:
    async def forget(call: ControlCall) -> None:
        await call.cluster.run_on_running_brokers(_clear_report)

    call.cluster.on_reset["report"] = forget
    await call.cluster.repeat("report", _begin_report)


def _without_repetitions(rows: list[ReportRow]) -> list[ReportRow]:
    """Merge rows that have the same text. Only the last such row is kept, and its `count` says how many there were."""
    last: dict[str, ReportRow] = {}
    for row in rows:
        last[row["text"]] = {**row, "count": last.pop(row["text"], {"count": 0})["count"] + 1}
    return list(last.values())


def _line(row: ReportRow) -> str:
    """Format a row as a line that begins with its time in UTC."""
    seconds, ms = divmod(row["time"] % 86_400_000, 1000)
    repeated = f" ({row['count']} times)" if row.get("count", 1) > 1 else ""
    return f"  {seconds // 3600:02}:{seconds // 60 % 60:02}:{seconds % 60:02}.{ms:03} {row['text']}{repeated}"


def failure_row(
    time_ms: int, api_key: int, version: int, client_id: str | None, node_id: int, result: Message | Exception,
    names: TopicLookup,
) -> ReportRow:  # fmt: skip
    """Return the report row for a request that failed, or whose response has error codes."""
    if isinstance(result, Message):
        reported = errors_in(result, names, _ERRORS_MAX + 1)
        words = [f"{each.name}{each.where and ' for '}{each.where[:100]}" for each in reported[:_ERRORS_MAX]]
        outcome = ", ".join(words + ["and more"] * (len(reported) > _ERRORS_MAX))
    else:
        outcome = str(result) if isinstance(result, KafkaError) else f"connection closed: {result}"
    api = APIS[api_key].name
    text = f"{api} v{version} from {client_id} at node {node_id}: {outcome}"
    return {"time": time_ms, "node": node_id, "api": api, "client_id": client_id, "text": text}


# -- inside a broker --


class _Warnings(logging.Handler):
    """Collects the warnings of all nodes in this process.

    Each cluster has its own event loop thread (`loops`), so the thread id tells which cluster a warning belongs to.
    """

    def __init__(self) -> None:
        super().__init__(logging.WARNING)
        self.rows: deque[ReportRow] = deque(maxlen=_KEPT)
        self.loops: set[int] = set()
        self._count = 0

    def emit(self, record: logging.LogRecord) -> None:
        error = record.exc_info and record.exc_info[1]
        try:
            text = record.getMessage() + (f": {error!r}" if error else "")
        except Exception:
            self.handleError(record)
            return
        self._count += 1
        time_ms, thread = real_time.time_ns() // 1_000_000, threading.get_ident()
        self.rows.append({"id": (os.getpid(), self._count), "time": time_ms, "thread": thread, "text": text[:500]})
        # Python prints warnings to stderr only if no handler exists. This handler must not change that.
        logger: logging.Logger | None = logging.getLogger(record.name)
        while logger is not None and all(handler is self for handler in logger.handlers):
            logger = logger.parent if logger.propagate else None
        if logger is None and logging.lastResort is not None:
            logging.lastResort.handle(record)


_WARNINGS: Final = _Warnings()


class _Failures:
    """Collects a broker's latest client requests that had errors.

    `began_ms` is the time when collecting began. The report omits warnings from before that time.
    """

    def __init__(self, broker: Broker) -> None:
        self._broker, self._controllers = broker, broker.config.listeners.controller_names
        self.rows: deque[ReportRow] = deque(maxlen=_KEPT)
        self.began_ms = real_time.time_ns() // 1_000_000

    def watch(self, context: RequestContext, result: object) -> None:
        if isinstance(result, Message):
            if has_errors(result):
                self._note(context, result)
        elif isinstance(result, Reply):
            result.then(partial(self.watch, context))
        elif isinstance(result, Exception):
            self._note(context, result)

    def _note(self, context: RequestContext, result: Message | Exception) -> None:
        if is_node(context.client_id) or context.listener_name in self._controllers:
            return
        header = context.api_key, context.api_version, context.client_id, self._broker.node_id
        self.rows.append(failure_row(self._broker.clock.time_ms(), *header, result, ImageNames(self._broker)))


@per_engine(lambda engine: engine.begin_report)
def _begin_report(context: NodeContext) -> None:
    context.broker.request_counts.watch = context.singleton(_Failures).watch
    logging.getLogger("klamm").addHandler(_WARNINGS)
    _WARNINGS.loops.add(threading.get_ident())


@per_engine(lambda engine: engine.clear_report)
def _clear_report(context: NodeContext) -> None:
    failures = context.singleton(_Failures)
    failures.rows.clear()
    failures.began_ms = real_time.time_ns() // 1_000_000 + 1


@per_engine(lambda engine: engine.report_rows)
def _report_rows(context: NodeContext, since_ms: int) -> dict[str, list[ReportRow]]:
    failures, others = context.singleton(_Failures), _WARNINGS.loops - {threading.get_ident()}
    events = [
        {
            "time": event.time_ms,
            "group": event.group_id,
            "text": ", ".join(filter(None, (f"group {event.group_id}: {event.kind}", event.member_id, event.text))),
        }
        for event in (context.broker.groups.events.after(0) if context.broker.has_groups else ())
    ]
    warnings = [row for row in list(_WARNINGS.rows) if row["thread"] not in others and row["time"] >= failures.began_ms]
    seen = {"errors": failures.rows, "events": events, "warnings": warnings}
    return {kind: [row for row in rows if row["time"] > since_ms] for kind, rows in seen.items()}
