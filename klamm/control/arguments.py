"""Checks the arguments of a control against the annotations of its function.

Numbers, booleans and comma-separated lists may come as strings, as from a command line.
"""

from __future__ import annotations

import inspect
import math
import re
from collections.abc import Callable, Collection, Mapping
from datetime import timedelta
from typing import Any, Final, Literal, NewType, get_args, get_origin, get_type_hints

from klamm.control.errors import BAD_ARGUMENT, ControlError

Milliseconds = NewType("Milliseconds", int)
"""A duration argument. The caller passes seconds, a timedelta or a string such as "90s"."""

_UNITS_MS: Final = {"ms": 1, "s": 1000, "m": 60_000, "h": 3_600_000, "d": 86_400_000, "w": 604_800_000}
_PART: Final = rf"(\d+(?:\.\d+)?) *({'|'.join(_UNITS_MS)}) *"
_DURATION_MAX_MS: Final = 36_500 * _UNITS_MS["d"]
_INT_MAX: Final = (1 << 63) - 1


def duration_ms(name: str, value: object) -> Milliseconds:
    """Convert seconds, a timedelta, or a string such as "90s" or "1h30m" to milliseconds. Raises ControlError."""
    total_ms = math.nan
    if isinstance(value, timedelta):
        total_ms = value / timedelta(milliseconds=1)
    elif isinstance(value, int | float) and not isinstance(value, bool):
        total_ms = value * 1000
    elif isinstance(value, str):
        text = value.strip().lower()
        text += "s" if re.fullmatch(r"[\d.]+", text) else ""
        if re.fullmatch(f"(?:{_PART})+", text, re.ASCII):
            total_ms = sum(float(number) * _UNITS_MS[unit] for number, unit in re.findall(_PART, text))
    if not 0 <= total_ms <= _DURATION_MAX_MS:
        expected = f"seconds, or a duration such as 90s or 8d ({', '.join(_UNITS_MS)}), from 0 to 100 years"
        raise _refused(name, expected, value)
    return Milliseconds(round(total_ms))


def parameters_of(function: Callable[..., Any]) -> list[inspect.Parameter]:
    """Those after the order."""
    return list(inspect.signature(function).parameters.values())[1:]


def checked(control: str, function: Callable[..., Any], given: Mapping[str, Any]) -> dict[str, Any]:
    """The arguments for the function. It checks those itself that it takes with `**`. Raises ControlError."""
    parameters, types = parameters_of(function), get_type_hints(function)
    named = {each.name: each for each in parameters if each.kind is not each.VAR_KEYWORD}
    if len(named) == len(parameters) and (unknown := sorted(given.keys() - named.keys())):
        known = ", ".join((*named, "timeout"))
        raise ControlError(BAD_ARGUMENT, f"{control} has no argument {unknown[0]!r}; it takes {known}")
    for name, parameter in named.items():
        if parameter.default is parameter.empty and name not in given:
            raise ControlError(BAD_ARGUMENT, f"{control} needs the argument {name}")
    return {name: _converted(name, value, types[name]) if name in named else value for name, value in given.items()}


def _converted(name: str, value: object, kind: Any) -> object:
    if type(None) in get_args(kind):
        (kind,) = (each for each in get_args(kind) if each is not type(None))
    if kind is Milliseconds:
        return duration_ms(name, value)
    if get_origin(kind) is Literal:
        if not isinstance(value, str) or value.lower() not in get_args(kind):
            raise _refused(name, f"one of {', '.join(get_args(kind))}", value)
        return value.lower()
    if get_origin(kind) is Collection:
        items = [each.strip() for each in value.split(",") if each.strip()] if isinstance(value, str) else value
        if not isinstance(items, list | tuple | set | frozenset):
            raise _refused(name, "a list", value)
        return [_converted(f"each item of {name}", item, get_args(kind)[0]) for item in items]
    if get_origin(kind) is Mapping:
        if not isinstance(value, Mapping) or not all(isinstance(each, str | int | float) for each in value.values()):
            raise _refused(name, "an object with names and values", value)
        return {key: str(each).lower() if isinstance(each, bool) else str(each) for key, each in value.items()}
    if kind is int:
        number = int(value) if isinstance(value, str) and re.fullmatch("[0-9]{1,19}", value) else value
        if type(number) is not int or not 0 <= number <= _INT_MAX:
            raise _refused(name, "a whole number from 0", value)
        return number
    if kind is bool:
        if str(value).lower() not in ("true", "false"):
            raise _refused(name, "true or false", value)
        return str(value).lower() == "true"
    if kind is str and not (isinstance(value, str) and value and not re.search("[\ud800-\udfff]", value)):
        raise _refused(name, "a string that is not empty", value)
    return value


def _refused(name: str, expected: str, value: object) -> ControlError:
    return ControlError(BAD_ARGUMENT, f"{name} must be {expected}, not {value!r:.80}")
