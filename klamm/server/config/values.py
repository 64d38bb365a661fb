"""Parses and renders values of settings, like Kafka's ConfigDef.

An invalid value raises `ConfigError`. The error has the key, the value, a description of the valid values, and the
message that Kafka would send to a client.
"""

from __future__ import annotations

import re
from collections.abc import Callable
from typing import Final

from klamm.server.config.keys import (
    BOOLEAN,
    BOOTSTRAP_SERVERS,
    CLASS,
    DOUBLE,
    GZIP_LEVEL,
    INT,
    LIST,
    LONG,
    NON_EMPTY,
    PASSWORD,
    QUORUM_VOTERS,
    SHARE_OFFSET_RESET,
    SHORT,
    THROTTLED_REPLICAS,
    ConfigKey,
    OneOf,
    Range,
    Rule,
    Value,
)
from klamm.system.addresses import parse_address, parse_voters

HIDDEN: Final = "[hidden]"
REQUIREMENT: Final = "requirement failed: "
"""The prefix of Kafka's error messages about contradictory node settings."""

BITS: Final[dict[str, int]] = {SHORT: 16, INT: 32, LONG: 64}

# Java's String.trim removes all characters up to the space.
_TRIM: Final = "".join(map(chr, range(0x21)))
_SPACES: Final = " \t\n\x0b\f\r"

# These are not precompiled, because startup seldom needs them. `re` compiles and caches them on first use.
_INTEGER: Final = r"[+-]?[0-9]+"
_FLOAT: Final = r"([+-]?(?:NaN|Infinity|(?:[0-9]+\.?[0-9]*|\.[0-9]+)(?:[eE][+-]?[0-9]+)?))[fFdD]?"
_CLASS: Final = r"[A-Za-z_$][\w$]*(\.[A-Za-z_$][\w$]*)*"


class ConfigError(ValueError):
    """Raised for an invalid setting.

    `value` is None if the value is missing or secret. `origin` says where the setting was set, if known. `sent` is
    Kafka's message for the same error, if Kafka has one.
    """

    def __init__(self, name: str, value: object, expected: str, origin: str = "", *, sent: str = "") -> None:
        self._sent = sent
        self.name = name
        self.value = value
        self.expected = expected
        self.origin = origin
        place = f" ({origin})" if origin else ""
        invalid = "" if value is None else f"{value!r} is not valid{place}; "
        super().__init__(f"{name}: {invalid}expected {expected}")

    @property
    def sent(self) -> str:
        """The error message to send to clients. This is Kafka's message if it is known, and otherwise klamm's."""
        return self._sent or str(self)


def invalid_value(name: str, value: object, reason: str) -> str:
    """Return an error message in the format of Kafka's ConfigException."""
    return f"Invalid value {value} for configuration {name}: {reason}"


class Paths(str):
    """A comma-separated string of paths that also stores the individual paths.

    The string cannot simply be split again, because a path may contain commas or surrounding spaces.
    """

    entries: tuple[str, ...]

    @classmethod
    def of(cls, *entries: str) -> Paths:
        text = cls(",".join(entries))
        text.entries = entries
        return text


def split_list(text: str) -> tuple[str, ...]:
    """Split a comma-separated list, and strip the spaces around each entry."""
    if isinstance(text, Paths):
        return text.entries
    text = text.strip(_TRIM)
    return tuple(entry.strip(_SPACES) for entry in text.split(",")) if text else ()


def parse(key: ConfigKey, text: str) -> Value:
    """Parse and check `text`. Raises ConfigError."""
    value = split_list(text) if key.type == LIST else _convert(key, text.strip(_TRIM))
    if isinstance(value, tuple) and not isinstance(key.valid, Rule):
        value = tuple(dict.fromkeys(value))
    fault = _wrong_type(key, text) if value is None else _fault(key, value)
    if value is None or fault:
        raise ConfigError(key.name, HIDDEN if key.is_sensitive else text, expected(key), sent=fault)
    return value


def render(value: Value | None, type_: str) -> str | None:
    """Format a value for DescribeConfigs. Passwords are hidden."""
    if value is None:
        return None
    if type_ == PASSWORD:
        return HIDDEN
    if isinstance(value, bool):
        return "true" if value else "false"
    if isinstance(value, tuple):
        return ",".join(value)
    if isinstance(value, float):
        return _java_double(value)
    return str(value)


def expected(key: ConfigKey) -> str:
    """Describe the valid values of `key`, for error messages."""
    valid = key.valid
    if isinstance(valid, Rule) and key.type != LIST:
        return valid.expected
    if key.type in BITS:
        return f"a {BITS[key.type]}-bit integer{_bounds(valid)}"
    if key.type == DOUBLE:
        return f"a number{_bounds(valid)}"
    if key.type == LIST:
        return _expected_list(key)
    if key.type == BOOLEAN:
        return "true or false"
    if isinstance(valid, OneOf):
        return f"one of {', '.join(valid.options)}"
    return "the name of a class" if key.type == CLASS else "a string"


def _expected_list(key: ConfigKey) -> str:
    which = "a comma-separated list" if not key.non_empty else "a non-empty comma-separated list"
    if isinstance(key.valid, OneOf):
        return f"{which}, of {', '.join(key.valid.options)}"
    if isinstance(key.valid, Rule):
        return f"{which}, of {key.valid.expected}"
    return f"{which} without empty entries"


def _bounds(valid: object) -> str:
    if not isinstance(valid, Range):
        return ""
    low, high = valid
    if high is None:
        return f" of at least {low}"
    return f" from {low} to {high}"


def _convert(key: ConfigKey, text: str) -> Value | None:
    """Convert `text` to the key's type. Return None if that is not possible."""
    if key.type in BITS:
        return _integer(text, BITS[key.type])
    if key.type == BOOLEAN:
        return {"true": True, "false": False}.get(text.lower())
    if key.type == DOUBLE:
        match = re.fullmatch(_FLOAT, text)
        return float(match[1]) if match else None
    if key.type == CLASS and re.fullmatch(_CLASS, text) is None:
        return None
    return text


def _integer(text: str, bits: int) -> int | None:
    # Without leading zeros, 64 bits need at most 20 digits. Python refuses to parse thousands of them.
    if re.fullmatch(_INTEGER, text) is None:
        return None
    sign, digits = (text[0], text[1:]) if text[0] in "+-" else ("", text)
    digits = digits.lstrip("0") or "0"
    if len(digits) > 20:
        return None
    number = int(sign + digits)
    return number if -(1 << bits - 1) <= number < 1 << bits - 1 else None


def _wrong_type(key: ConfigKey, text: str) -> str:
    reasons = {BOOLEAN: "Expected value to be either true or false", CLASS: f"Class {text} could not be found."}
    return invalid_value(key.name, text, reasons.get(key.type, f"Not a number of type {key.type}"))


def _fault(key: ConfigKey, value: Value) -> str:
    """Return Kafka's error message if `key` does not allow `value`, or "" if it does."""
    if isinstance(value, tuple) and not isinstance(key.valid, Rule):
        return _fault_of_list(key, value)
    reason = _reason(key, value)
    if not reason:
        return ""
    shown = render(value, key.type)
    return invalid_value(key.name, f"[{', '.join(value)}]" if isinstance(value, tuple) else shown, reason)


def _fault_of_list(key: ConfigKey, entries: tuple[str, ...]) -> str:
    """Validate a list as Kafka's ValidList does. Return the error message, or ""."""
    if key.non_empty and not entries:
        options = f"[{', '.join(key.valid.options)}]" if isinstance(key.valid, OneOf) else "any non-empty value"
        return f"Configuration '{key.name}' must not be empty. Valid values include: {options}"
    for entry in entries:
        if not entry:
            return f"Configuration '{key.name}' values must not be empty."
        if reason := _reason(key, entry):
            return invalid_value(key.name, entry, reason)
    return ""


def _reason(key: ConfigKey, value: Value) -> str:
    valid = key.valid
    if isinstance(valid, Range):
        assert isinstance(value, int | float)
        # The comparisons are negated so that NaN is outside every range.
        if valid.low is not None and not value >= valid.low:
            return f"Value must be at least {valid.low}"
        if valid.high is not None and not value <= valid.high:
            return f"Value must be no more than {valid.high}"
    elif isinstance(valid, OneOf):
        options = [option.upper() for option in valid.options] if valid.ignore_case else valid.options
        if (str(value).upper() if valid.ignore_case else value) not in options:
            return f"String must be one of{' (case insensitive)' if valid.ignore_case else ''}: {', '.join(options)}"
    elif valid is not None:
        is_valid, reason = _RULES[valid.name]
        if not is_valid(value):
            return reason.format(name=key.name, value=value) or f"expected {valid.expected}"
    return ""


def _is_gzip_level(value: Value) -> bool:
    return value == -1 or (isinstance(value, int) and 1 <= value <= 9)


def _are_throttled_replicas(value: Value) -> bool:
    assert isinstance(value, tuple)
    entries = [entry.strip(_TRIM) for entry in value]
    return "".join(entries) == "*" or all(re.fullmatch(r"([0-9]+:[0-9]+)?", entry) for entry in entries)


def _are_voters(value: Value) -> bool:
    return isinstance(value, tuple) and parse_voters(value) is not None


def _are_addresses(value: Value) -> bool:
    return isinstance(value, tuple) and all(parse_address(entry) is not None for entry in value)


def _is_share_offset_reset(value: Value) -> bool:
    text = str(value)
    if text in ("latest", "earliest"):
        return True
    return text.startswith("by_duration:") and _is_duration(text.removeprefix("by_duration:"))


def _is_duration(text: str) -> bool:
    """Return whether `text` is a non-negative java.time.Duration."""
    from klamm.system.durations import parse_java_duration_ms

    duration_ms = parse_java_duration_ms(text)
    return duration_ms is not None and duration_ms >= 0


_RULES: Final[dict[str, tuple[Callable[[Value], bool], str]]] = {
    NON_EMPTY.name: (bool, "String must be non-empty"),
    GZIP_LEVEL.name: (_is_gzip_level, "Value must be between 1 and 9 or equal to -1"),
    QUORUM_VOTERS.name: (_are_voters, ""),
    BOOTSTRAP_SERVERS.name: (_are_addresses, ""),
    THROTTLED_REPLICAS.name: (
        _are_throttled_replicas,
        "{name} must be the literal '*' or a list of replicas in the following format: "
        "[partitionId]:[brokerId],[partitionId]:[brokerId],...",
    ),
    SHARE_OFFSET_RESET.name: (
        _is_share_offset_reset,
        "Invalid value `{value}` for configuration {name}. The value must be either 'earliest', 'latest' or of the "
        "format 'by_duration:<PnDTnHnMn.nS>'.",
    ),
}
"""Maps the name of each validation `Rule` to its validator function and Kafka's error message.

The message is empty for settings that requests cannot change.
"""


def _java_double(value: float) -> str:
    """Format a number like Java's Double.toString, which uses an exponent for values below 1e-3 or at least 1e7."""
    if value != value:
        return "NaN"
    if value in (float("inf"), float("-inf")):
        return "Infinity" if value > 0 else "-Infinity"
    if value == 0 or 1e-3 <= abs(value) < 1e7:
        return repr(value)
    # repr returns the shortest digits that round-trip.
    mantissa, _, exponent = repr(value).partition("e")
    sign, mantissa = ("-", mantissa[1:]) if mantissa[0] == "-" else ("", mantissa)
    whole, _, fraction = mantissa.partition(".")
    digits = (whole + fraction).lstrip("0")
    power = int(exponent or 0) + len(whole) - 1
    if whole == "0":
        power -= len(whole + fraction) - len(digits)
    digits = digits.rstrip("0") or "0"
    return f"{sign}{digits[0]}.{digits[1:] or '0'}E{power}"
