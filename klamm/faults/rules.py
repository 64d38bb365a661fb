"""Fault rules: which requests a fault is for, and which fault. Plain data from TOML, JSON or `key=value,...`.

A rule counts the requests that it matches; `nth`, `times` and `probability` select among them.
"""

from __future__ import annotations

import math
from collections.abc import Iterable, Mapping
from fnmatch import fnmatchcase
from typing import Any, Final

from klamm.kproto import errors
from klamm.kproto.apis import APIS

DELAY, DROP, CLOSE, ERROR, CUT, HOLD, GARBLE, THROTTLE = (
    "delay", "drop", "close", "error", "cut", "hold", "garble", "throttle",
)  # fmt: skip
REQUEST, RESPONSE = "request", "response"

_ACTIONS: Final = (DELAY, DROP, CLOSE, ERROR, CUT, HOLD, GARBLE, THROTTLE)
_REQUIRED: Final = {DELAY: "ms", ERROR: "error", CUT: "bytes", GARBLE: "bytes", THROTTLE: "bytes_per_s"}
_SIDES: Final = {REQUEST: REQUEST, RESPONSE: RESPONSE, "answer": RESPONSE}
"""`answer` is the older name of `response`."""
_KEYS: Final = {
    "name", "api", "version", "client_id", "topic", "partition", "group", "connection", "nth", "times", "probability",
    "do", "side", "ms", "error", "forward", "bytes", "bytes_per_s",
}  # fmt: skip
_API_KEYS: Final = {api.name.lower(): api.key for api in APIS.values()}


class RuleError(ValueError):
    """An invalid rule."""


class Ranges:
    """A set of numbers: `3`, `"2-4"`, `"5+"`, `[1, 3]` or `"1,3"`."""

    def __init__(self, value: Any, key: str) -> None:
        parts = value if isinstance(value, list) else str(value).split(",")
        self._ranges = [self._range(str(part).strip(), key) for part in parts]

    @staticmethod
    def _range(text: str, key: str) -> tuple[int, int]:
        try:
            if text.endswith("+"):
                return int(text[:-1]), 0x7FFFFFFF
            low, _, high = text.partition("-")
            return int(low), int(high or low)
        except ValueError:
            raise RuleError(f"{key} must be a number or a range such as 2-4 or 5+, not {text!r}") from None

    def __contains__(self, number: int) -> bool:
        return any(low <= number <= high for low, high in self._ranges)


class Rule:
    """One rule. `matched` counts the requests that it matched, `applied` those that got the fault."""

    def __init__(self, settings: Mapping[str, Any]) -> None:
        if unknown := sorted(settings.keys() - _KEYS):
            raise RuleError(f"unknown key {', '.join(unknown)}; the keys of a rule are {', '.join(sorted(_KEYS))}")
        self.do = _choice(settings, "do", _ACTIONS)
        required = _REQUIRED.get(self.do)
        if required is not None and required not in settings:
            raise RuleError(f"do={self.do} requires {required}")
        self.api_keys = _api_keys(settings["api"]) if "api" in settings else None
        self.versions = _ranges(settings, "version")
        self.nth = _ranges(settings, "nth")
        self.connections = _ranges(settings, "connection")
        self.partitions = _ranges(settings, "partition")
        self.client_id: str | None = settings.get("client_id")
        self.topic: str | None = settings.get("topic")
        self.group: str | None = settings.get("group")
        self.times = _number(settings, "times", 0)
        self.probability = _number(settings, "probability", 1.0)
        self.side = _SIDES[_choice(settings, "side", tuple(_SIDES), RESPONSE)]
        self.delay_ms = _number(settings, "ms", 0)
        self.bytes = int(_number(settings, "bytes", 0))
        self.bytes_per_s = int(_number(settings, "bytes_per_s", 0))
        if self.do == THROTTLE and self.bytes_per_s <= 0:
            raise RuleError("bytes_per_s must be above 0")
        self.error = _error_code(settings["error"]) if "error" in settings else 0
        self.is_forwarded = str(settings.get("forward", "false")).lower() in ("true", "yes", "1")
        self.name = str(settings.get("name") or self._description(settings))
        self.matched = self.applied = 0

    @staticmethod
    def _description(settings: Mapping[str, Any]) -> str:
        return " ".join(f"{key}={value}" for key, value in settings.items() if key != "name")

    def matches_header(self, api_key: int, version: int, client_id: str | None, connection_id: int) -> bool:
        """Whether the rule matches everything that is known without the request's body."""
        return (
            (self.api_keys is None or api_key in self.api_keys)
            and (self.versions is None or version in self.versions)
            and (self.client_id is None or fnmatchcase(client_id or "", self.client_id))
            and (self.connections is None or connection_id in self.connections)
        )

    @property
    def needs_body(self) -> bool:
        """Whether the rule depends on the request's body."""
        return self.topic is not None or self.partitions is not None or self.group is not None

    def matches_topics(self, topics: Mapping[str, list[int]]) -> bool:
        """Whether one of the topics (name -> partitions) matches, with one of its partitions."""
        if self.topic is None and self.partitions is None:
            return True
        return any(
            (self.topic is None or fnmatchcase(topic, self.topic))
            and (self.partitions is None or any(partition in self.partitions for partition in partitions))
            for topic, partitions in topics.items()
        )

    def matches_groups(self, groups: list[str]) -> bool:
        return self.group is None or any(fnmatchcase(group, self.group) for group in groups)

    def count(self, draw: float, *, is_free: bool = True) -> bool:
        """Count a matching request. Returns whether it gets the fault; `draw` is a random number in [0, 1).

        `is_free`: no earlier rule applies to the request.
        """
        self.matched += 1
        applies = (
            is_free
            and (self.nth is None or self.matched in self.nth)
            and (not self.times or self.applied < self.times)
            and draw < self.probability
        )
        self.applied += applies
        return applies

    @property
    def withholds_request(self) -> bool:
        """Whether the server never gets the request."""
        return self.side == REQUEST and self.do in (DROP, CLOSE)


def _ranges(settings: Mapping[str, Any], key: str) -> Ranges | None:
    return Ranges(settings[key], key) if key in settings else None


def _choice(settings: Mapping[str, Any], key: str, choices: tuple[str, ...], default: str | None = None) -> str:
    value = settings.get(key, default)
    name = str(value).strip().lower()
    if value is None:
        raise RuleError(f"{key} is missing; it is one of {', '.join(choices)}")
    if name not in choices:
        raise RuleError(f"{key} must be one of {', '.join(choices)}, not {value!r}")
    return name


def _number(settings: Mapping[str, Any], key: str, default: float) -> float:
    try:
        value = float(settings.get(key, default))
    except (TypeError, ValueError):
        raise RuleError(f"{key} must be a number, not {settings[key]!r}") from None
    if not 0 <= value < math.inf:
        raise RuleError(f"{key} must be a finite number, 0 or above")
    return value


def _api_keys(value: Any) -> set[int]:
    patterns = value if isinstance(value, list) else str(value).split("|")
    keys = set()
    for pattern in patterns:
        matching = {key for name, key in _API_KEYS.items() if fnmatchcase(name, str(pattern).strip().lower())}
        if not matching:
            raise RuleError(f"unknown API {pattern}; use a name such as Produce, or a pattern such as *Fetch")
        keys |= matching
    return keys


def _error_code(value: Any) -> int:
    code = value if isinstance(value, int) else getattr(errors, str(value).strip().upper(), None)
    if not isinstance(code, int) or (
        code != errors.UNKNOWN_SERVER_ERROR and errors.info(code).name == "UNKNOWN_SERVER_ERROR"
    ):
        raise RuleError(f"unknown error {value}; use a name of Kafka's such as NOT_LEADER_OR_FOLLOWER, or its code")
    return code


def read_rules(text: str, *, is_json: bool) -> list[Rule]:
    """The rules of a file: TOML with `[[rule]]` tables, or JSON with a list or {"rule": [...]}. Raises RuleError."""
    import json
    import tomllib

    try:
        content = json.loads(text) if is_json else tomllib.loads(text)
    except ValueError as error:
        raise RuleError(f"invalid {'JSON' if is_json else 'TOML'}: {error}") from None
    if isinstance(content, dict):
        if unknown := sorted(content.keys() - {"rule"}):
            raise RuleError(f"unknown key {', '.join(unknown)}: each rule must be below a line [[rule]]")
        content = content.get("rule", [])
    rows = [content] if isinstance(content, dict) else content
    if not isinstance(rows, list) or not all(isinstance(row, dict) for row in rows):
        raise RuleError("rules must be tables in TOML, or a list of objects in JSON")
    return [Rule(row) for row in rows]


def parse_rule(text: str) -> Rule:
    """A rule from the command line: `api=Produce,nth=2,do=error,error=NOT_LEADER_OR_FOLLOWER`."""
    settings: dict[str, Any] = {}
    for part in text.split(","):
        key, equals, value = part.partition("=")
        if not equals:
            raise RuleError(f"{part!r} must have the form key=value")
        settings[key.strip()] = value.strip()
    return Rule(settings)


def broker_rules(texts: Iterable[str]) -> list[Rule]:
    """The same for rules in a broker. Raises RuleError, also for one that only the proxy can apply."""
    rules = [parse_rule(text) for text in texts]
    for rule in rules:
        if rule.do == HOLD:
            raise RuleError("do=hold needs klamm proxy, which can release what it holds; a broker has do=delay")
        if rule.side == REQUEST and rule.do in (CUT, GARBLE):
            raise RuleError(f"do={rule.do} with side=request needs klamm proxy: a broker gets whole requests")
    return rules
