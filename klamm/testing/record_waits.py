"""Waits for the records that a test's predicate accepts. The predicate runs in the test, on pages of new records."""

from __future__ import annotations

import inspect
from collections.abc import Callable, Mapping
from operator import attrgetter
from typing import Any

from klamm.control.arguments import CONVERTERS
from klamm.findings import Kind
from klamm.testing.doubts import warn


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
        # A correct predicate can look up a handler.
        warn(Kind.DOUBTFUL_FILTER, f"{problem}: call it, or return a boolean")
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


def matching_records(read: Callable[..., Any], arguments: Mapping[str, Any]) -> list[Any]:
    """Return the records for arguments with a function as `where`. `read` runs the `records` control."""
    __tracebackhide__ = True
    predicate, count = arguments["where"], arguments.get("count")
    wanted: Any = 1 if count is None else CONVERTERS["int"]("count", count)
    reading, cursor, matching = {**arguments, "where": None, "count": wanted}, 0, list[Any]()
    while True:
        records, cursor, is_first = read(**reading, cursor=cursor, matched=len(matching))
        if is_first:
            matching.clear()
        matching += [record for record in records if _verdict(predicate(record), record)]
        if len(matching) >= wanted:
            return sorted(matching, key=attrgetter("partition"))
