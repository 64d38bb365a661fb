"""Records what has failed for clients, group events and warnings for the report, and keeps them over restarts."""

from __future__ import annotations

import asyncio
import contextlib
import logging
import os
import threading
from collections import deque
from functools import partial
from typing import TYPE_CHECKING, Final
from weakref import WeakKeyDictionary, WeakSet

from klamm.control.call import ControlCall, ControlledCluster
from klamm.control.controlled_nodes import ControlledNode
from klamm.control.node_context import NodeContext, per_engine
from klamm.control.tracking.failure_rows import failure_row, http_row, rejection_row, schema_checksum
from klamm.kproto.errors import KafkaError, ProtocolError
from klamm.kproto.message_summary import has_errors
from klamm.kproto.request import ANONYMOUS
from klamm.kproto.schema import Message
from klamm.runtime.io_thread import owner_thread
from klamm.runtime.reply import Reply
from klamm.server.network.request_counts import is_node
from klamm.server.security.node_secret import is_for_nodes
from klamm.server.topic_listing import ImageNames
from klamm.system import real_time

if TYPE_CHECKING:
    from klamm.control.engine_interface import ReportRow
    from klamm.http.message import Request, Response
    from klamm.kproto.request import RequestContext
    from klamm.server.broker import Broker
    from klamm.server.network.rejections import Rejection

_KEPT: Final = 500
_KINDS: Final = ("errors", "events", "warnings", "served", "logins")
"""The kinds of rows.

"served" has the latest successful HTTP request for each service, method, path and schema. "logins" has the user of each
authenticated connection.
"""


class _SavedRows:
    """What the brokers had recorded when they were stopped, and the time of each broker's last stop."""

    def __init__(self) -> None:
        self.rows: dict[str, deque[ReportRow]] = {kind: deque(maxlen=_KEPT) for kind in _KINDS}
        self.until_ms: dict[int, int] = {}

    async def newer(self, node: ControlledNode, since_ms: int = 0) -> dict[str, list[ReportRow]]:
        """Return the rows of a broker that are not saved yet. Raises KafkaError if it is not running."""
        since_ms = max(since_ms, self.until_ms.get(node.serving.node_id, 0))
        rows: dict[str, list[ReportRow]] = await node.call(_report_rows, [since_ms])
        return rows

    async def save(self, node: ControlledNode) -> None:
        for kind, rows in (await self.newer(node)).items():
            self.rows[kind] += rows
            times = [self.until_ms.get(node.serving.node_id, 0), *(row["time"] for row in rows)]
            self.until_ms[node.serving.node_id] = max(times)


async def begin_report(call: ControlCall) -> None:
    """Start recording in all brokers."""
    call.cluster.on_reset["report"] = _forget
    call.cluster.before_end["report"] = call.cluster.singleton(_SavedRows).save
    await call.cluster.repeat("report", _begin_report)


def keep_events(cluster: ControlledCluster) -> None:
    """Keep the results of the `events` control over restarts."""

    async def save(node: ControlledNode) -> None:
        from klamm.control.tracking.group_events import save_events  # startup does not need this module

        await save_events(cluster, node)

    cluster.before_end["events"] = save


async def recorded_rows(cluster: ControlledCluster, since_ms: int) -> dict[str, list[ReportRow]]:
    """Return the rows of each kind after `since_ms` and the last reset, oldest first."""
    saved = cluster.singleton(_SavedRows)
    merged = {kind: [row for row in rows if row["time"] > since_ms] for kind, rows in saved.rows.items()}

    async def add(node: ControlledNode) -> None:
        with contextlib.suppress(KafkaError):
            for kind, rows in (await saved.newer(node, since_ms)).items():
                merged[kind] += rows

    await asyncio.gather(*map(add, cluster.brokers))
    merged["warnings"] = list({row["id"]: row for row in merged["warnings"]}.values())  # nodes may share a process
    return {kind: sorted(rows, key=lambda row: row["time"]) for kind, rows in merged.items()}


async def _forget(call: ControlCall) -> None:
    """Clear all rows for a reset. The group events move to the timeline."""
    from klamm.control.tracking.timeline import Entry, Timeline

    timeline = call.cluster.singleton(Timeline)
    events = (await recorded_rows(call.cluster, timeline.reset_ms))["events"]
    timeline.entries += [Entry(row["time"], "group", row["text"]) for row in events[-_KEPT:]]
    timeline.reset_ms = call.cluster.clock.time_ms()
    for rows in call.cluster.singleton(_SavedRows).rows.values():
        rows.clear()
    await call.cluster.run_unless_paused(_clear_report)


def issuer_refused(cluster: ControlledCluster, request: Request, response: Response) -> None:
    """Record an error of the OAuth token issuer. It belongs to no node, so its row names the first one."""
    if row := http_row(cluster.clock.time_ms(), next(iter(cluster.nodes)), "OAuth token issuer", request, response):
        cluster.singleton(_SavedRows).rows["errors"].append(row)


# -- inside a broker --


class _Warnings(logging.Handler):
    """Collects the warnings of all nodes in this process.

    Each cluster has its own event loop thread, so the thread tells which cluster a warning belongs to. The rows are
    kept by thread, so that one cluster's warnings never displace another's.
    """

    def __init__(self) -> None:
        super().__init__(logging.WARNING)
        self.rows: WeakKeyDictionary[threading.Thread, deque[ReportRow]] = WeakKeyDictionary()
        self._count = 0

    def emit(self, record: logging.LogRecord) -> None:
        _, error, _ = record.exc_info or (None, None, None)
        try:
            text = record.getMessage() + (f": {error!r}" if error else "")
        except Exception:
            self.handleError(record)
            return
        self._count += 1
        row = {"id": (os.getpid(), self._count), "time": real_time.time_ns() // 1_000_000, "text": text[:500]}
        self.rows.setdefault(owner_thread(), deque(maxlen=_KEPT)).append(row)
        # Python prints warnings to stderr only if no handler exists. This handler must not change that.
        logger: logging.Logger | None = logging.getLogger(record.name)
        while logger is not None and all(handler is self for handler in logger.handlers):
            logger = logger.parent if logger.propagate else None
        if logger is None and logging.lastResort is not None:
            logging.lastResort.handle(record)


_WARNINGS: Final = _Warnings()


class _Failures:
    """Collects a broker's latest client requests and connections that have failed. It is a `ClientWatcher`.

    `began_ms` is the time when collecting began. The report omits warnings from before that time.
    """

    def __init__(self, broker: Broker) -> None:
        self._broker, self._controllers = broker, broker.config.listeners.controller_names
        self.rows: deque[ReportRow] = deque(maxlen=_KEPT)
        self.served: dict[tuple[str, str, str, int], int] = {}
        self.logins: dict[int, ReportRow] = {}
        self.began_ms = real_time.time_ns() // 1_000_000
        self._noted = WeakSet[Exception]()
        """The errors that `watch` has seen. The listener reports them again when it closes their connections."""

    def watch(self, context: RequestContext, result: object) -> None:
        if context.principal != ANONYMOUS and context.connection_id not in self.logins:
            self._note_login(context)
        if isinstance(result, Message):
            if has_errors(result):
                self._note(context, result)
        elif isinstance(result, Reply):
            result.then(partial(self.watch, context))
        elif isinstance(result, Exception):
            self._note(context, result)

    def _note_login(self, context: RequestContext) -> None:
        now_ms = self._broker.clock.time_ms()
        self.logins[context.connection_id] = {
            "time": now_ms,
            "login_time": self.logins.get(context.connection_id, {}).get("login_time", now_ms),
            "node": self._broker.node_id,
            "connection": context.connection_id,
            "client_id": context.client_id,
            "principal": context.principal,
        }
        if len(self.logins) > _KEPT:
            del self.logins[next(iter(self.logins))]

    def _note(self, context: RequestContext, result: Message | Exception) -> None:
        if isinstance(result, ProtocolError):
            self._noted.add(result)
        if is_node(context.client_id) or context.listener_name in self._controllers:
            return
        if context.principal != ANONYMOUS:  # again, so that a report with `since` has this connection's user too
            self._note_login(context)
        header = context.api_key, context.api_version, context.client_id, self._broker.node_id
        names, now_ms = ImageNames(self._broker), self._broker.clock.time_ms()
        self.rows.append(failure_row(now_ms, *header, result, names, context.principal))

    def rejected(self, place: str, listener_name: str, rejection: Rejection) -> None:
        broker = self._broker
        if listener_name in self._controllers or (listener_name and is_for_nodes(broker.config, listener_name)):
            return
        if not is_node(rejection.client_id) and (rejection.error is None or rejection.error not in self._noted):
            place = place or f"listener {listener_name}"
            self.rows.append(rejection_row(broker.clock.time_ms(), broker.node_id, place, rejection))

    def http_response(self, service_title: str, request: Request, response: Response) -> None:
        if "x-forward" in request.headers:  # the node that has forwarded it records it
            return
        now_ms = self._broker.clock.time_ms()
        if row := http_row(now_ms, self._broker.node_id, service_title, request, response):
            self.rows.append(row)
            return
        self.served.pop(key := (service_title, request.method, request.path[:200], schema_checksum(request)), None)
        self.served[key] = now_ms
        if len(self.served) > _KEPT:
            del self.served[next(iter(self.served))]


@per_engine(lambda engine: engine.begin_report)
def _begin_report(context: NodeContext) -> None:
    counts, failures = context.broker.request_counts, context.singleton(_Failures)
    counts.watch, counts.clients = failures.watch, failures
    logging.getLogger("klamm").addHandler(_WARNINGS)


@per_engine(lambda engine: engine.clear_report)
def _clear_report(context: NodeContext) -> None:
    failures = context.singleton(_Failures)
    failures.rows.clear()
    failures.served.clear()
    failures.logins.clear()
    failures.began_ms = real_time.time_ns() // 1_000_000 + 1


@per_engine(lambda engine: engine.report_rows)
def _report_rows(context: NodeContext, since_ms: int) -> dict[str, list[ReportRow]]:
    failures = context.singleton(_Failures)
    group_events = context.broker.groups.events.after(0) if context.broker.has_groups else []
    events = [
        {
            "time": event.time_ms,
            "group": event.group_id,
            "kind": event.kind,
            "text": ", ".join(filter(None, (f"group {event.group_id}: {event.kind}", event.member_id, event.text))),
        }
        for event in group_events
    ]
    warnings = [row for row in list(_WARNINGS.rows.get(owner_thread(), ())) if row["time"] >= failures.began_ms]
    served = [{"time": time_ms, "request": key} for key, time_ms in failures.served.items()]
    seen = {"errors": failures.rows, "events": events, "warnings": warnings, "served": served}
    seen["logins"] = list(failures.logins.values())
    return {kind: [row for row in rows if row["time"] > since_ms] for kind, rows in seen.items()}
