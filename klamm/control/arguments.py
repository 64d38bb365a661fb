"""Checks the arguments of a control against the annotations of its declaration, and converts them.

Numbers, booleans, comma-separated lists and JSON may come as strings, as from a command line.
"""

from __future__ import annotations

import inspect
import re
from collections.abc import Callable, Iterable, Mapping, Sequence
from datetime import datetime
from functools import partial
from typing import Any, Final, get_args

from klamm.control.declarations import GroupType, KeptKind, NodeAction, TransactionState
from klamm.control.errors import BAD_ARGUMENT, ControlError
from klamm.control.scopes import Outcome, ScopeKind
from klamm.control.units import doubt_about_seconds, refusal_of_during
from klamm.findings import IN_TESTS, Finding, Kind, parse_kinds
from klamm.system.durations import DURATIONS, parse_duration_ms

_INT_MAX: Final = (1 << 63) - 1
_SECONDS_MAX: Final = 10**11
"""A time below this is in seconds by mistake: as milliseconds, it would be before 1974."""


def duration_ms(name: str, value: object) -> int:
    """Convert seconds, a timedelta, or a string such as "90s" or "1h30m" to milliseconds. Raises ControlError."""
    if (total_ms := parse_duration_ms(value)) is None:
        raise _refused(name, f"seconds, or {DURATIONS}", value)
    return total_ms


def checked_arguments(
    control: str, parameters: Sequence[inspect.Parameter], given: Mapping[str, Any]
) -> dict[str, Any]:
    """Return the converted arguments for a control's implementation, including the defaults. Raises ControlError.

    If the control has a `**` parameter, its optional arguments are not converted, and the control checks them itself.
    """
    named = {each.name: each for each in parameters if each.kind is not each.VAR_KEYWORD}
    if len(named) < len(parameters):
        named = {name: each for name, each in named.items() if each.default is each.empty}
    elif unknown := sorted(given.keys() - named.keys()):
        known = ", ".join((*named, "timeout"))
        raise ControlError(BAD_ARGUMENT, f"{control} has no argument {unknown[0]!r}; it takes {known}")
    arguments = dict(given)
    for name, parameter in named.items():
        if name in given:
            arguments[name] = CONVERTERS[parameter.annotation.removesuffix(" | None")](name, given[name])
        elif parameter.default is parameter.empty:
            raise ControlError(BAD_ARGUMENT, f"{control} needs the argument {name}")
        else:
            arguments[name] = parameter.default
    return arguments


def judge_units(control: str, parameters: Sequence[inspect.Parameter], given: Mapping[str, Any]) -> list[Finding]:
    """Find the times that seem to be in seconds, and the durations that seem to be in milliseconds."""
    doubts = []
    for name, annotation in [*((each.name, each.annotation) for each in parameters), ("timeout", "Duration")]:
        if name in given and annotation.startswith(("Timestamp", "Instant")):
            from klamm.schemas.record_json import doubt_about_unit

            doubts.append(doubt_about_unit(name, given[name]))
        elif name in given and annotation.startswith("Duration"):
            doubts.append(doubt_about_seconds(name, given[name]))
    return [Finding(Kind.TIME_UNIT, f"{control}: {doubt}") for doubt in doubts if doubt]


def _duration(name: str, value: object) -> int:
    total_ms = duration_ms(name, value)
    if name == "during" and (refusal := refusal_of_during(value)):
        raise ControlError(BAD_ARGUMENT, refusal)
    return total_ms


def _string(name: str, value: object) -> str:
    if not isinstance(value, str) or not value or re.search("[\ud800-\udfff]", value):
        raise _refused(name, "a string that is not empty", value)
    return value


def whole_number(name: str, value: object) -> int:
    number = int(value) if isinstance(value, str) and re.fullmatch("[0-9]{1,19}", value) else value
    if type(number) is not int or not 0 <= number <= _INT_MAX:
        raise _refused(name, "a whole number from 0", value)
    return number


def _boolean(name: str, value: object) -> bool:
    if str(value).lower() not in ("true", "false"):
        raise _refused(name, "true or false", value)
    return str(value).lower() == "true"


def _one_of(choices: Sequence[str], name: str, value: object) -> str:
    if not isinstance(value, str) or value.lower() not in choices:
        raise _refused(name, f"one of {', '.join(choices)}", value)
    return value.lower()


def _kept_kinds(name: str, value: object) -> list[str]:
    items = [each.strip() for each in value.split(",") if each.strip()] if isinstance(value, str) else value
    if not isinstance(items, list | tuple | set | frozenset):
        raise _refused(name, "a list", value)
    chosen = {_one_of((*get_args(KeptKind), "all"), f"each item of {name}", item) for item in items}
    return [kind for kind in get_args(KeptKind) if kind in chosen or "all" in chosen]


def allowed_kinds(value: object) -> frozenset[Kind]:
    """Convert the argument `allow`, which every control takes. Raises ControlError."""
    names = [value] if isinstance(value, str) else value
    if not isinstance(names, list | tuple | set | frozenset) or not all(isinstance(each, str) for each in names):
        raise _refused("allow", 'a list such as ["unread-input"]', value)
    try:
        return parse_kinds(names, IN_TESTS)
    except ValueError as error:
        raise ControlError(BAD_ARGUMENT, f"allow: {error}") from None


def _settings(name: str, value: object) -> dict[str, str]:
    if not isinstance(value, Mapping) or not all(isinstance(each, str | int | float) for each in value.values()):
        raise _refused(name, "an object with names and values", value)
    return {key: str(each).lower() if isinstance(each, bool) else str(each) for key, each in value.items()}


def _snapshot_id(name: str, value: object) -> int:
    return whole_number(name, value.get("id") if isinstance(value, dict) else value)


def _as_given(name: str, value: object) -> object:
    return value


def _parsed(name: str, value: object, expected: str) -> object:
    """Parse a string as JSON, and return any other value as it is."""
    from klamm.schemas.record_json import LENIENT

    try:
        return LENIENT.decode(value) if isinstance(value, str) else value
    except (ValueError, RecursionError):
        raise _refused(name, expected, value) from None


def _items(name: str, value: object) -> list[object]:
    items = _parsed(name, value, "a list")
    if not isinstance(items, Iterable) or isinstance(items, str | bytes | bytearray | Mapping):
        raise _refused(name, "a list", value)
    return list(items)


def _headers(name: str, value: object) -> object:
    expected = 'a mapping such as {"source": "web"}, or a list of pairs'
    if not isinstance(headers := _parsed(name, value, expected), Mapping | list | tuple):
        raise _refused(name, expected, value)
    return headers


def _schema_choice(name: str, value: object) -> object:
    if isinstance(value, str) and value.lstrip().startswith("{"):
        return _parsed(name, value, 'a selector such as {"subject": "shop", "version": 2}')
    return dict(value) if isinstance(value, Mapping) else value


def _record_filter(name: str, value: object) -> object:
    from klamm.control.record_filter import checked_filter

    expected = 'a mapping such as {"key": "a"}'
    if not isinstance(fields := _parsed(name, value, expected), Mapping):
        raise _refused(name, expected, value)
    try:
        return checked_filter(fields)
    except ValueError as error:
        raise ControlError(BAD_ARGUMENT, f"{name}: {error}") from None


def _record_filters(name: str, value: object) -> list[object]:
    if isinstance(value, Mapping):
        raise _refused(name, 'a list with one mapping for each record, such as [{"key": "a"}]', value)
    return [_record_filter(f"item {number} of {name}", each) for number, each in enumerate(_items(name, value), 1)]


def _timestamp(name: str, value: object, others: str = "whole milliseconds since the epoch") -> int:
    from klamm.schemas.record_json import time_ms

    try:
        is_time = isinstance(value, datetime) or (isinstance(value, str) and not value.isdecimal())
        return whole_number(name, time_ms(value) if is_time else value)  # type: ignore[arg-type]
    except (ValueError, OverflowError, OSError, ControlError):
        raise _refused(name, f"{others}, a datetime, or a time such as 2026-12-24T18:00:00Z", value) from None


def _instant(name: str, value: object) -> float:
    number = float(value) if isinstance(value, str) and re.fullmatch(r"[0-9]{1,19}\.[0-9]+", value) else value
    if not isinstance(number, float):
        return _timestamp(name, number, "milliseconds since the epoch")
    if not _SECONDS_MAX < number < _INT_MAX:
        raise _refused(name, "milliseconds since the epoch rather than seconds", value)
    return number


def _position(name: str, value: object) -> object:
    from klamm.client.offsets import Position

    if isinstance(value, str) and value.lower() in ("earliest", "latest"):
        return Position("earliest" if value.lower() == "earliest" else "latest")
    number = _timestamp(name, value, "an offset from 0, earliest, latest")
    return Position("offset" if str(value).isdecimal() else "time", number)


def _api_names(name: str, value: object) -> str:
    return _string(name, "|".join(map(str, value)) if isinstance(value, list | tuple) else value)


def _decoding(name: str, value: object) -> bool | str:
    if str(value).lower() not in ("true", "false", "json"):
        raise _refused(name, "true, false or json", value)
    return "json" if str(value).lower() == "json" else _boolean(name, value)


CONVERTERS: Final[Mapping[str, Callable[[str, object], object]]] = {
    "str": _string,
    "Output": lambda name, value: value if value == "" else _string(name, value),
    "int": whole_number,
    "bool": _boolean,
    "Duration": _duration,
    "Settings": _settings,
    "Keep": _kept_kinds,
    "NodeAction": partial(_one_of, get_args(NodeAction)),
    "GroupType": partial(_one_of, get_args(GroupType)),
    "FaultAction": _string,  # the rule parser checks it, with the other keys
    "FaultHandle | int": whole_number,
    "results.SnapshotId | int": _snapshot_id,
    "RecordData": _as_given,  # `produce` converts records in steps, because there may be many
    "Iterable[RecordData]": _items,
    "Iterable[RecordFields]": _items,
    "RecordHeaders": _headers,
    "RecordFilter": _record_filter,
    "Iterable[RecordPattern]": _record_filters,
    "SchemaChoice": _schema_choice,
    "Timestamp": _timestamp,
    "Instant": _instant,
    "Position": _position,
    "TransactionState": partial(_one_of, get_args(TransactionState)),
    "ApiNames": _api_names,
    "Decoding": _decoding,
    "ScopeKind": partial(_one_of, get_args(ScopeKind)),
    "Outcome": partial(_one_of, get_args(Outcome)),
}
"""The converter for each annotation that a declaration may use. A converter gets the argument's name and value."""


def _refused(name: str, expected: str, value: object) -> ControlError:
    return ControlError(BAD_ARGUMENT, f"{name} must be {expected}, not {value!r:.80}")
