"""Defines `ConfigKey`: a configuration key's type, default, valid values, importance and update mode.

Keys are plain named tuples, because startup creates about 400 of them. Names, types and defaults are Kafka's. The keys'
documentation is in `manual/`, which is imported only when needed.
"""

from __future__ import annotations

from typing import Final, Literal

from klamm.tuples import NamedTuple

Type = Literal["BOOLEAN", "STRING", "INT", "SHORT", "LONG", "DOUBLE", "LIST", "CLASS", "PASSWORD"]
BOOLEAN: Final = "BOOLEAN"
STRING: Final = "STRING"
INT: Final = "INT"
SHORT: Final = "SHORT"
LONG: Final = "LONG"
DOUBLE: Final = "DOUBLE"
LIST: Final = "LIST"
CLASS: Final = "CLASS"
PASSWORD: Final = "PASSWORD"

# ConfigType of DescribeConfigs (KIP-569); 0 is an unknown type.
TYPE_CODES: Final[dict[str, int]] = {
    BOOLEAN: 1,
    STRING: 2,
    INT: 3,
    SHORT: 4,
    LONG: 5,
    DOUBLE: 6,
    LIST: 7,
    CLASS: 8,
    PASSWORD: 9,
}

Importance = Literal["HIGH", "MEDIUM", "LOW"]
HIGH: Final = "HIGH"
MEDIUM: Final = "MEDIUM"
LOW: Final = "LOW"

UpdateMode = Literal["read-only", "per-broker", "cluster-wide"]
READ_ONLY: Final = "read-only"
PER_BROKER: Final = "per-broker"
CLUSTER_WIDE: Final = "cluster-wide"

Value = bool | int | float | str | tuple[str, ...]
"""A parsed value. A LIST is a tuple of strings, and a CLASS or PASSWORD is a string."""


class Required:
    """The type of `REQUIRED`, which marks a key that has no default and must be set."""

    def __repr__(self) -> str:
        return "REQUIRED"


REQUIRED: Final = Required()

INT_MAX: Final = 2**31 - 1
LONG_MAX: Final = 2**63 - 1


class Range(NamedTuple):
    """Accepts numbers from `low` to `high`, inclusive. None means no limit."""

    low: float | None
    high: float | None


class OneOf(NamedTuple):
    """Accepts one of `options`, or for a list setting any number of them.

    `ignore_case` corresponds to Kafka's CaseInsensitiveValidString.
    """

    options: tuple[str, ...]
    ignore_case: bool = False


class Rule(NamedTuple):
    """A custom validator for a config key.

    `name` identifies the validator in `values.py`, and `expected` describes the valid values for error messages.
    """

    name: str
    expected: str


Valid = Range | OneOf | Rule


def at_least(low: float) -> Range:
    return Range(low, None)


def between(low: float, high: float) -> Range:
    return Range(low, high)


def one_of(*options: str) -> OneOf:
    return OneOf(options)


def any_case(*options: str) -> OneOf:
    return OneOf(options, ignore_case=True)


NON_EMPTY: Final = Rule("non-empty", "a non-empty value")
GZIP_LEVEL: Final = Rule("gzip-level", "an integer from 1 to 9, or -1")
QUORUM_VOTERS: Final = Rule("quorum-voters", "entries of the form id@host:port")
BOOTSTRAP_SERVERS: Final = Rule("bootstrap-servers", "entries of the form host:port")
THROTTLED_REPLICAS: Final = Rule("throttled-replicas", "* or entries of the form partition:broker")
SHARE_OFFSET_RESET: Final = Rule(
    "share-offset-reset", "latest, earliest, or by_duration: and an ISO 8601 time span such as PT1H"
)


class ConfigKey(NamedTuple):
    """The definition of one configuration key.

    A `default` of None means that the key has no value unless it is set. `non_empty` applies to lists only. For a topic
    or group key, `synonyms` names the broker keys that supply its default, in order of precedence. DescribeConfigs
    shows `internal` keys only if they are set.
    """

    name: str
    type: Type
    default: Value | Required | None
    valid: Valid | None
    importance: Importance
    update_mode: UpdateMode = READ_ONLY
    internal: bool = False
    non_empty: bool = False
    synonyms: tuple[str, ...] = ()

    @property
    def is_sensitive(self) -> bool:
        """Whether the value is secret."""
        return self.type == PASSWORD
