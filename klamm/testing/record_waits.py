"""Waits for the records that a test's predicate accepts. The predicate runs in the test, so this polls the cluster."""

from __future__ import annotations

import inspect
import threading
from collections.abc import Callable, Mapping
from typing import Any, Final

from klamm.control.arguments import CONVERTERS, duration_ms
from klamm.control.errors import NOT_FOUND, TIMED_OUT, ClusterError, ControlError, ControlTimeoutError
from klamm.control.topic_data.records import shortage
from klamm.control.tracking.timeline import ENDED_INTRO
from klamm.control.units import doubt_about_seconds
from klamm.findings import Kind
from klamm.system import real_time
from klamm.testing.doubts import warn
from klamm.testing.threads import on_cancel

_POLL_S: Final = 0.02


def _verdict(result: object, record: Any) -> bool:
    """Return whether a predicate accepts a record. Raises TypeError for a result that is true for every record."""
    __tracebackhide__ = True
    if inspect.iscoroutine(result):
        result.close()
        raise TypeError("where cannot be an async function")
    if inspect.isgenerator(result) or (isinstance(result, tuple) and {type(each) for each in result} == {bool}):
        raise TypeError("where has returned several conditions, which is always true: combine them with all(...)")
    if inspect.isroutine(result):
        problem = f"where has returned the function {result.__name__}, which is always true"
        if _is_data_of(record, getattr(result, "__self__", None)):  # such as `record.value["name"].isdigit`
            raise TypeError(f"{problem}: call it")
        warn(Kind.ALWAYS_TRUE, f"{problem}: call it, or return a boolean")  # a correct predicate can look up a handler
    return bool(result)


def _is_data_of(record: Any, candidate: object) -> bool:
    """Return whether an object can only have come from a record's key, value or headers, at any depth."""
    if candidate is None or isinstance(candidate, int) or (isinstance(candidate, bytes | str) and len(candidate) < 2):
        return False  # Python shares these objects: the owner of `",".join` is also every "," in a record
    pending, seen = [record.key, record.value, *(value for _, value in record.headers)], set()
    while pending:
        if (each := pending.pop()) is candidate:
            return True
        if isinstance(each, dict | list | tuple) and id(each) not in seen:
            seen.add(id(each))
            pending += each.values() if isinstance(each, dict) else each
    return False


def matching_records(control: Callable[..., Any], arguments: Mapping[str, Any], default_timeout_s: float) -> list[Any]:
    """Run the `records` control with a function as `where`. `control` runs a control by its name."""
    __tracebackhide__ = True
    reading = dict(arguments)
    predicate, count, timeout = reading.pop("where"), reading.pop("count", None), reading.pop("timeout", None)
    wanted: Any = 1 if count is None else CONVERTERS["int"]("count", count)
    timeout_s = duration_ms("timeout", default_timeout_s if timeout is None else timeout) / 1000
    if doubt := doubt_about_seconds("timeout", timeout):
        warn(Kind.DURATION_UNIT, f"records: {doubt}")
    if not wanted:
        reading["checks_absence"] = True
    deadline, cancelled = real_time.monotonic() + timeout_s, threading.Event()
    on_cancel(cancelled.set)
    verdicts: dict[tuple[int, int, int], bool] = {}
    while True:
        began, missing, records = real_time.monotonic(), "", []
        try:
            records = control("records", **reading, timeout=f"{timeout_s:.3f}s")
        except ControlError as error:
            if error.status != NOT_FOUND or not wanted:  # the application may still create the topic
                raise
            missing = error.message
        for record in records:
            if record[1:4] not in verdicts:
                verdicts[record[1:4]] = _verdict(predicate(record), record)
        if len(matching := [record for record in records if verdicts[record[1:4]]]) >= wanted:
            if matching and not wanted:
                control("recheck", topic=reading["topic"], has_matched=True)
            return matching
        if (now := real_time.monotonic()) >= deadline:
            break
        # Reading a large topic again and again must leave the application time to run.
        if cancelled.wait(min(max(_POLL_S, now - began), deadline - now)):
            raise ClusterError("the control was cancelled")
    topic = reading["topic"]
    reason = missing or shortage(topic, len(matching), wanted, (len(records), records[-1] if records else None))
    message = f"records timed out after {timeout_s:g} s: {reason}"
    if ended := control("note", text=message, topic=topic).get("ended"):
        message += ENDED_INTRO + ended
    raise ControlTimeoutError(TIMED_OUT, message, {"topic": topic, "records": len(matching)})
