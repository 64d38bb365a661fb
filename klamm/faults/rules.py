"""Fault rules, which say what fault to inject into which requests. They are parsed from TOML, JSON or `key=value,...`.

A rule counts the requests that it matches. Its keys `nth`, `times` and `probability` select which of those requests get
the fault.
"""

from __future__ import annotations

import math
import re
from collections.abc import Iterable, Mapping
from datetime import timedelta
from fnmatch import fnmatchcase
from typing import TYPE_CHECKING, Any, Final, Protocol, TypeAlias

from klamm.faults import targets
from klamm.faults.reach import never_matches
from klamm.kproto import errors
from klamm.kproto.apis import APIS, FETCH, SHARE_FETCH
from klamm.runtime.entropy import SeededEntropy
from klamm.system.durations import DURATIONS, parse_duration_ms

if TYPE_CHECKING:
    from klamm.faults.items import Item
    from klamm.runtime.entropy import Entropy
    from klamm.runtime.reply import Reply

DELAY, DROP, CLOSE, ERROR, CUT, HOLD, GARBLE, THROTTLE, COUNT, RUN, CORRUPT = (
    "delay", "drop", "close", "error", "cut", "hold", "garble", "throttle", "count", "run", "corrupt",
)  # fmt: skip
REQUEST, RESPONSE = "request", "response"

_LOSSES: Final = {"lose_request": REQUEST, "lose_response": RESPONSE}
"""Aliases for `do=close` with `side=request` or `side=response`."""
_ACTIONS: Final = (ERROR, *_LOSSES, DELAY, HOLD, COUNT, DROP, CLOSE, CUT, GARBLE, THROTTLE, RUN, CORRUPT)
_REQUIRED: Final = {DELAY: "ms", ERROR: "error", CUT: "bytes", GARBLE: "bytes", THROTTLE: "bytes_per_s", RUN: "control"}
KEYS: Final = {
    "name", "api", "version", "client_id", "topic", "partition", "group", "connection", "nth", "times", "probability",
    "do", "side", "ms", "error", "forward", "bytes", "bytes_per_s", "node", "transactional_id", "seed", "optional",
    "whole", "follower", "method", "path", "control",
}  # fmt: skip
_CLIENT_ERROR_NAMES: Final = {
    "CORRUPT_RECORD": "CORRUPT_MESSAGE",
    "GROUP_COORDINATOR_NOT_AVAILABLE": "COORDINATOR_NOT_AVAILABLE",
    "GROUP_LOAD_IN_PROGRESS": "COORDINATOR_LOAD_IN_PROGRESS",
    "INVALID_CONFIGURATION": "INVALID_CONFIG",
    "INVALID_FETCH_REQUEST": "INVALID_FETCH_SIZE",
    "INVALID_MESSAGE": "CORRUPT_MESSAGE",
    "INVALID_MSG": "CORRUPT_MESSAGE",
    "INVALID_MSG_SIZE": "INVALID_FETCH_SIZE",
    "INVALID_REPLICATION_ASSIGNMENT": "INVALID_REPLICA_ASSIGNMENT",
    "INVALID_TOPIC": "INVALID_TOPIC_EXCEPTION",
    "MESSAGE_SIZE_TOO_LARGE": "MESSAGE_TOO_LARGE",
    "MSG_SIZE_TOO_LARGE": "MESSAGE_TOO_LARGE",
    "NOT_COORDINATOR_FOR_GROUP": "NOT_COORDINATOR",
    "NOT_LEADER_FOR_PARTITION": "NOT_LEADER_OR_FOLLOWER",
    "STALE_CTRL_EPOCH": "STALE_CONTROLLER_EPOCH",
    "STALE_LEADER_EPOCH_CODE": "NETWORK_EXCEPTION",
    "TOPIC_EXCEPTION": "INVALID_TOPIC_EXCEPTION",
    "UNKNOWN": "UNKNOWN_SERVER_ERROR",
    "UNKNOWN_TOPIC_OR_PART": "UNKNOWN_TOPIC_OR_PARTITION",
}
"""The error names that librdkafka, kafka-python and aiokafka print, where they differ from Kafka's."""
_TRUE, _FALSE = ("true", "yes", "1"), ("false", "no", "0")
_API_KEYS: Final = {api.name.lower(): api.key for api in APIS.values()}

StartupRule: TypeAlias = str | Mapping[str, Any]
"""A rule as a string such as "api=Produce,do=hold", or as a mapping with the arguments of the `fault` control."""


class RuleError(ValueError):
    """An invalid rule."""


class RuleOwner(Protocol):
    """The part of a cluster's controls that a rule reports to."""

    def note_hit(self, rule: Rule, request: str) -> None:
        """Record that `rule` applies to a request. `request` describes that request."""

    def run_control(self, rule: Rule) -> Reply[None]:
        """Start the control of a rule with `do=run`. The reply resolves when the control has ended."""


class Ranges:
    """A set of numbers: `3`, `"2-4"`, `"5+"`, `[1, 3]` or `"1,3"`."""

    def __init__(self, value: Any, key: str) -> None:
        parts = value if isinstance(value, list | tuple) else str(value).split(",")
        self._ranges = [self._range(str(part).strip(), key) for part in parts]

    @staticmethod
    def _range(text: str, key: str) -> tuple[int, int]:
        try:
            if text.endswith("+"):
                return int(text[:-1]), 2**63
            low, _, high = text.partition("-")
            return int(low), int(high or low)
        except ValueError:
            raise RuleError(f"{key} must be a number or a range such as 2-4 or 5+, not {text!r}") from None

    def __contains__(self, number: int) -> bool:
        return any(low <= number <= high for low, high in self._ranges)

    def reaches(self, lowest: int) -> bool:
        """Return whether the set contains a number that is at least `lowest`."""
        return any(max(low, lowest) <= high for low, high in self._ranges)


class Rule:
    """One fault rule.

    - `matched` counts the requests that the rule matched, and `applied` counts the requests that got the fault.
    - `id` identifies the rule in a cluster's control API.
    - If `is_optional` is set, a test does not fail when the rule never applies.
    - If `fails_whole` is set, the error is for the whole request, not only for the matching items.
    - `registry` is set if the rule is for the Schema Registry, and `followers` if it is for the fetches of these
      brokers. Such a rule matches no request of a Kafka client.
    - `control` is what `do=run` runs. Only the rule's owner checks it, and a pickled copy lacks it.
    - `owner` is None unless the rule belongs to a cluster's controls. A pickled copy has no owner.
    """

    def __init__(self, settings: Mapping[str, Any]) -> None:
        if unknown := sorted(settings.keys() - KEYS):
            raise RuleError(f"unknown key {', '.join(unknown)}; the keys of a rule are {', '.join(sorted(KEYS))}")
        do = _choice(settings, "do", _ACTIONS)
        required = _REQUIRED.get(do)
        if required is not None and required not in settings:
            raise RuleError(f"do={do} requires {required}")
        self.do = CLOSE if do in _LOSSES else do
        default_side = _LOSSES.get(do, REQUEST if do == RUN else RESPONSE)
        self.side = _choice(settings, "side", (REQUEST, RESPONSE), default_side)
        if self.side != _LOSSES.get(do, self.side):
            raise RuleError(f"do={do} contradicts side={self.side}")
        if do == CORRUPT and self.side == REQUEST:
            raise RuleError("do=corrupt changes fetched batches, so it cannot have side=request")
        self.control = _control(settings, do)
        self._read_target(settings, do)
        self.versions = _ranges(settings, "version")
        self.nth = _ranges(settings, "nth")
        self.connections = _ranges(settings, "connection")
        self.nodes = _ranges(settings, "node")
        self.partitions = _ranges(settings, "partition")
        self.client_id = _pattern(settings, "client_id")
        self.topic = _pattern(settings, "topic")
        self.group = _pattern(settings, "group")
        self.transactional_id = _pattern(settings, "transactional_id")
        self.times = _number(settings, "times", 0)
        self.probability = _number(settings, "probability", 1.0)
        self._entropy = SeededEntropy(int(_number(settings, "seed", 0))) if "seed" in settings else None
        self.delay_ms = _number(settings, "ms", 0)
        self.bytes = int(_number(settings, "bytes", 0))
        self.bytes_per_s = int(_number(settings, "bytes_per_s", 0))
        if self.do == THROTTLE and self.bytes_per_s <= 0:
            raise RuleError("bytes_per_s must be above 0")
        self.is_forwarded = str(settings.get("forward", "false")).lower() in _TRUE
        self.fails_whole = _choice(settings, "whole", (*_TRUE, *_FALSE), "false") in _TRUE
        self.is_optional = _choice(settings, "optional", (*_TRUE, *_FALSE), "false") in _TRUE
        self.name = str(settings.get("name") or self._description(settings))
        self.id = self.matched = self.applied = 0
        self.owner: RuleOwner | None = None

    def __getstate__(self) -> dict[str, Any]:
        return {**vars(self), "owner": None, "control": None}

    def _read_target(self, settings: Mapping[str, Any], do: str) -> None:
        """Read the keys that say whose requests the rule selects, and `error`, whose meaning depends on them."""
        self.followers = self.api_keys = None
        try:
            self.registry = targets.registry_requests(settings, do)
            if self.registry is not None:
                self.api_keys = set[int]()
            elif "follower" in settings:
                targets.check_follower_keys(settings, do)
                self.followers = Ranges("0+" if settings["follower"] == "*" else settings["follower"], "follower")
                self.api_keys = {FETCH}
            elif do == CORRUPT:
                self.api_keys = _fetch_api_keys(settings)
            elif "api" in settings:
                self.api_keys = _api_keys(settings["api"])
            parse_error = _error_code if self.registry is None else targets.registry_error
            self.error = parse_error(settings["error"]) if "error" in settings else 0
        except ValueError as error:
            raise RuleError(str(error)) from None

    def run_control(self) -> Reply[None]:
        """Have the owner run the rule's control. The reply resolves when the control has ended."""
        assert self.owner is not None, "client requests are paused until a rule with do=run has an owner"
        return self.owner.run_control(self)

    @staticmethod
    def _description(settings: Mapping[str, Any]) -> str:
        return " ".join(f"{key}={value}" for key, value in settings.items() if key != "name")

    def seed_from(self, entropy: Entropy) -> None:
        """Give the rule its own random generator, seeded from `entropy`.

        This keeps the rule's random choices independent of the requests that it does not match.
        """
        if self._entropy is None and self.probability < 1:
            self._entropy = SeededEntropy(entropy.randrange(1 << 53))

    def matches_header(
        self, api_key: int, version: int, client_id: str | None, connection_id: int, node_id: int = -1,
        follower_id: int = -1,
    ) -> bool:  # fmt: skip
        """Return whether the request matches all conditions that do not depend on its body.

        `follower_id` is the id of the broker whose replica fetcher has sent the request, or -1 for a client.
        """
        return (
            (self.api_keys is None or api_key in self.api_keys)
            and (follower_id < 0 if self.followers is None else follower_id in self.followers)
            and (self.versions is None or version in self.versions)
            and _fits(client_id or "", self.client_id)
            and (self.connections is None or connection_id in self.connections)
            and (self.nodes is None or node_id in self.nodes)
        )

    @property
    def names_topics(self) -> bool:
        return self.topic is not None or self.partitions is not None

    @property
    def needs_body(self) -> bool:
        """Whether the rule depends on the request's body."""
        return self.names_topics or self.group is not None or self.transactional_id is not None

    def excludes_topic(self, topic: str) -> bool:
        return not _fits(topic, self.topic)

    def matches_item(self, item: Item) -> bool:
        return (
            _fits(item.topic, self.topic)
            and (self.partitions is None or (item.partition is not None and item.partition in self.partitions))
            and _fits(item.group, self.group)
            and _fits(item.transactional_id, self.transactional_id)
        )

    @property
    def is_used_up(self) -> bool:
        """Whether the rule can never apply again, because `times` or `nth` is exhausted."""
        return 0 < self.times <= self.applied or (self.nth is not None and not self.nth.reaches(self.matched + 1))

    @property
    def applies_next(self) -> bool:
        """Whether the next matching request is certain to get the fault, unless an earlier rule takes it."""
        return self.probability >= 1 and self._selects_next

    @property
    def _selects_next(self) -> bool:
        return not self.is_used_up and (self.nth is None or self.matched + 1 in self.nth)

    def count(self, *, is_free: bool = True) -> bool:
        """Count a matching request, and return whether it gets the fault.

        `is_free` is False if an earlier rule already applies to the request.
        """
        is_drawn = self._entropy is None or self._entropy.random() < self.probability
        applies = is_free and is_drawn and self._selects_next
        self.matched += 1
        self.applied += applies
        return applies

    @property
    def withholds_request(self) -> bool:
        """Whether the rule prevents the request from reaching the server."""
        return self.side == REQUEST and self.do in (DROP, CLOSE)


def _fits(name: str | None, pattern: str | None) -> bool:
    return pattern is None or (name is not None and fnmatchcase(name, pattern))


def _pattern(settings: Mapping[str, Any], key: str) -> str | None:
    value = settings.get(key)
    if value is not None and not isinstance(value, str):
        raise RuleError(f"{key} must be a string, such as a name or a pattern with *, not {value!r:.80}")
    return value


def _control(settings: Mapping[str, Any], do: str) -> str | dict[str, Any] | None:
    if "control" not in settings:
        return None
    if do != RUN:
        raise RuleError(f"control has no effect with do={do}: it requires do=run")
    if not isinstance(value := settings["control"], str | Mapping):
        raise RuleError(f'control must be a string such as "expel billing", or a mapping, not {value!r:.80}')
    return value if isinstance(value, str) else dict(value)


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
    except (TypeError, ValueError, OverflowError):
        raise RuleError(f"{key} must be a number, not {settings[key]!r:.80}") from None
    if not 0 <= value < math.inf:
        raise RuleError(f"{key} must be a finite number, 0 or above")
    return value


def _api_keys(value: Any) -> set[int]:
    keys = set()
    for pattern in targets.alternatives(value):
        matching = {key for name, key in _API_KEYS.items() if fnmatchcase(name, pattern.lower())}
        if not matching:
            expected = f"a name such as Produce, a pattern such as *Fetch, or {targets.REGISTRY_API}"
            raise RuleError(f"unknown API {pattern}; use {expected}")
        keys |= matching
    return keys


def _fetch_api_keys(settings: Mapping[str, Any]) -> set[int]:
    """Return the APIs of a rule with `do=corrupt`. By default, these are all whose responses have record batches."""
    supported = {FETCH, SHARE_FETCH}
    keys = _api_keys(settings["api"]) if "api" in settings else supported
    if others := keys - supported:
        raise RuleError(f"do=corrupt works only with api=Fetch and api=ShareFetch, not with {APIS[min(others)].name}")
    return keys


def _kafka_error_name(name: str) -> str:
    """Translate a client's name for an error, such as `NotLeaderForPartitionError`, into Kafka's constant."""
    words = re.sub("(?<=[a-z])(?=[A-Z])", "_", name).upper().removeprefix("RD_KAFKA_RESP_ERR_")
    for each in (words, re.sub("_(ERROR|EXCEPTION)$", "", words)):
        if hasattr(errors, each) or each in _CLIENT_ERROR_NAMES:
            return _CLIENT_ERROR_NAMES.get(each, each)
    return name.upper()


def _error_code(value: Any) -> int:
    text = _kafka_error_name(str(value).strip())
    code = int(text) if re.fullmatch("-?[0-9]{1,5}", text) else getattr(errors, text, None)
    if not isinstance(code, int) or (
        code != errors.UNKNOWN_SERVER_ERROR and errors.info(code).name == "UNKNOWN_SERVER_ERROR"
    ):
        raise RuleError(f"unknown error {value}; use a name of Kafka's such as NOT_LEADER_OR_FOLLOWER, or its code")
    return code


def read_rules(text: str, *, is_json: bool) -> list[Rule]:
    """Parse a rule file: TOML with `[[rule]]` tables, or JSON with a list or {"rule": [...]}. Raises RuleError."""
    content = _parsed(text, is_json=is_json)
    if isinstance(content, dict):
        if unknown := sorted(content.keys() - {"rule"}):
            raise RuleError(f"unknown key {', '.join(unknown)}: each rule must be below a line [[rule]]")
        content = content.get("rule", [])
    is_single_rule = isinstance(content, dict)
    rows = [content] if is_single_rule else content
    if not isinstance(rows, list) or not all(isinstance(row, dict) for row in rows):
        raise RuleError("rules must be tables in TOML, or a list of objects in JSON")
    return [Rule(row) for row in rows]


def _parsed(text: str, *, is_json: bool) -> object:
    from klamm.system.nesting import parse_json, parse_toml

    language, parse = ("JSON", parse_json) if is_json else ("TOML", parse_toml)
    try:
        return parse(text)
    except ValueError as error:
        raise RuleError(f"invalid {language}: {error}") from None


def parse_rule(text: str) -> Rule:
    """Parse a command-line rule, such as `api=Produce,nth=2,do=error,error=NOT_LEADER_OR_FOLLOWER`."""
    settings: dict[str, Any] = {}
    for part in text.split(","):
        key, equals, value = part.partition("=")
        if not equals:
            raise RuleError(f"{part!r} must have the form key=value")
        settings[key.strip()] = value.strip()
    return Rule(settings)


def broker_rules(given: Iterable[StartupRule], *, can_release: bool = True) -> list[Rule]:
    """Parse the fault rules that a broker starts with. A mapping is validated as strictly as in `checked_rule`.

    Raises RuleError if a rule is invalid, or if only `klamm proxy` supports it.
    """
    rules = [_startup_rule(each) for each in given]
    for rule in rules:
        _check_for_broker(rule)
        if rule.do == HOLD and not can_release:
            raise RuleError("do=hold needs --control, whose `clear` releases what it holds, or klamm proxy")
        if rule.do == RUN and not can_release:
            raise RuleError("do=run needs --control")
    return rules


def _startup_rule(given: object) -> Rule:
    if isinstance(given, str):
        return parse_rule(given)
    if not isinstance(given, Mapping):
        raise RuleError(f"a fault rule must be a string or a mapping, not {given!r:.80}")
    return checked_rule({str(key): value for key, value in given.items() if value is not None})


def as_json(given: StartupRule) -> StartupRule:
    """Return a valid startup rule in a form that JSON can express, for a node in a child process."""
    if isinstance(given, str):
        return given
    settings = _with_milliseconds({key: value for key, value in given.items() if value is not None})
    return settings | ({"control": str(settings["control"])} if "control" in settings else {})  # a node never runs it


def _with_milliseconds(settings: Mapping[str, Any]) -> dict[str, Any]:
    """Return a copy of the settings in which `ms` is a number, if it was a timedelta or had a unit."""
    delay = settings.get("ms")
    if not isinstance(delay, timedelta) and not (isinstance(delay, str) and delay.strip()[-1:].isalpha()):
        return dict(settings)
    if (delay_ms := parse_duration_ms(delay)) is None:
        raise RuleError(f"ms must be a number of milliseconds, or {DURATIONS}, not {delay!r:.80}")
    return {**settings, "ms": delay_ms}


def _check_for_broker(rule: Rule) -> None:
    if rule.side == REQUEST and rule.do in (CUT, GARBLE):
        raise RuleError(f"do={rule.do} with side=request needs klamm proxy: a broker gets whole requests")


def check_for_proxy(rule: Rule) -> None:
    """Raise RuleError if the rule needs a klamm broker."""
    for is_used, feature, reason in (
        (rule.registry is not None, f"api={targets.REGISTRY_API}", "it forwards only Kafka's protocol"),
        (rule.followers is not None, "follower", "followers do not connect through it"),
        (rule.do == RUN, "do=run", "it has no controls"),
    ):
        if is_used:
            raise RuleError(f"klamm proxy does not support {feature}, because {reason}: use klamm start --fault")


def checked_rule(settings: Mapping[str, Any]) -> Rule:
    """Build a fault rule for a broker, with strict validation.

    Raises RuleError if the rule is invalid, or if it has a key that would have no effect.
    """
    settings = _with_milliseconds(settings)
    for key, value in settings.items():
        if not _has_valid_type(key, value) or value in ("", [], ()):
            raise RuleError(f"{key} cannot be {value!r:.80}")
    rule = Rule(settings)
    _check_for_broker(rule)
    _check_keys_have_effect(rule, settings)
    _choice(settings, "forward", (*_TRUE, *_FALSE), "false")
    _check_numbers(rule, settings)
    refuse_unmatchable([rule])
    return rule


def _has_valid_type(key: str, value: object) -> bool:
    if key in ("forward", "optional", "whole"):
        return isinstance(value, bool | str)
    if key == "name":
        return isinstance(value, str)
    return not isinstance(value, bool)


def _check_keys_have_effect(rule: Rule, settings: Mapping[str, object]) -> None:
    action_keys = {*_REQUIRED.values(), "forward", "side"}
    used_keys = {_REQUIRED.get(rule.do)}
    if rule.do == ERROR:
        used_keys.add("forward")
    elif rule.do != COUNT:
        used_keys.add("side")
    if unused := sorted((settings.keys() & action_keys) - used_keys):
        raise RuleError(f"{unused[0]} has no effect with do={settings['do']}")
    fails_items = rule.do == ERROR and rule.needs_body
    if "whole" in settings and not fails_items:
        raise RuleError("whole has no effect without do=error and one of topic, partition, group, transactional_id")
    if "seed" in settings and "probability" not in settings:
        raise RuleError("seed has no effect without probability")


def _check_numbers(rule: Rule, settings: Mapping[str, object]) -> None:
    if not 0 < rule.probability <= 1:
        raise RuleError(f"probability must be above 0 and at most 1, not {rule.probability:g}")
    if rule.do == ERROR and rule.error == errors.NONE:
        raise RuleError("error must not be NONE")
    for key in ("times", "bytes", "seed"):
        if _number(settings, key, 0) % 1:
            raise RuleError(f"{key} must be a whole number, not {settings[key]!r}")
    for key, lowest in (("nth", 1), ("version", 0), ("connection", 0), ("node", 0), ("partition", 0)):
        if (numbers := _ranges(settings, key)) is not None and not numbers.reaches(lowest):
            raise RuleError(f"{key} must have a number from {lowest} on, not {settings[key]!r}")
    if rule.followers is not None and not rule.followers.reaches(0):
        raise RuleError(f"follower must be a broker id or *, not {settings['follower']!r}")


def refuse_unmatchable(rules: Iterable[Rule]) -> None:
    """Raise RuleError for a rule that can never match, unless it is optional."""
    for rule in rules:
        if not rule.is_optional and (reason := never_matches(rule)):
            raise RuleError(f"the fault rule {rule.name} can never match: {reason}")
