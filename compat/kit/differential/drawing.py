"""Generates random but well-formed requests from a message's schema.

Each request is built from a list of random numbers, called draws. Replaying the list builds the equivalent request for
a second broker, which has different ids. Zero always selects the simplest value, so lowering the numbers minimizes a
failing request. Requests that would wait, or that Kafka never answers, are not generated.
"""

from __future__ import annotations

import random
from collections.abc import Callable, Iterator, Sequence
from typing import Any, Final, TypeVar

from compat.kit.differential.cases.groups import coordinator
from compat.kit.differential.run import TIMESTAMP, Run, batch
from klamm.kproto.apis import APIS
from klamm.kproto.schema import Field, Struct
from klamm.kproto.uuids import uuid_text

T = TypeVar("T")

INTEGERS = (0, 0, 0, 1, 1, 2, 3, -1, -1, -2, 7)
LIMITS = {"int8": (127, -128), "int16": (32767,), "int32": (2**31 - 1,), "int64": (2**63 - 1, TIMESTAMP, TIMESTAMP + 1)}
NOT_NULL = {("DescribeLogDirs", "topics")}
"""The (API, field) pairs that a random request never sets to null, as that would select other test cases' topics."""
NOT_EMPTY = {("DescribeTopicPartitions", "topics")}
"""The (API, field) pairs that a random request never leaves empty, as that would select other test cases' topics."""
_NULL_ODDS = 7
_LENGTHS = (0, 1, 1, 1, 2, 3)

NAMES: Final = (
    "ListOffsets", "Metadata", "OffsetCommit", "OffsetFetch", "FindCoordinator", "Heartbeat", "LeaveGroup", "SyncGroup",
    "DescribeGroups", "CreateTopics", "DeleteRecords", "InitProducerId", "OffsetForLeaderEpoch", "DescribeConfigs",
    "AlterConfigs", "DescribeLogDirs", "CreatePartitions", "DeleteGroups", "IncrementalAlterConfigs", "OffsetDelete",
    "DescribeQuorum", "DescribeCluster", "DescribeProducers", "ListConfigResources", "DescribeTopicPartitions",
    "Fetch", "Produce", "InitializeShareGroupState", "ReadShareGroupState", "WriteShareGroupState",
    "DeleteShareGroupState", "ReadShareGroupStateSummary", "ShareFetch", "ShareAcknowledge",
)  # fmt: skip
"""The APIs for which random requests are generated."""
LOWEST = {"Metadata": 4}
"""The lowest version to request, by API. Before version 4, Metadata cannot be told not to create topics."""

FIXED: dict[str, dict[str, tuple[Any, ...]]] = {
    "Metadata": {"allow_auto_topic_creation": (False,)},
    "CreateTopics": {"validate_only": (True,), "num_partitions": (-1, 0, 1, 2, 20000)},
    "CreatePartitions": {"validate_only": (True,), "count": (-1, 0, 1, 2, 3, 5)},
    "AlterConfigs": {"validate_only": (True,)},
    "IncrementalAlterConfigs": {"validate_only": (True,), "config_operation": (0, 0, 1, 2, 3)},
    "Fetch": {
        "max_wait_ms": (0,), "isolation_level": (0, 1), "session_id": (0,), "session_epoch": (-1, -1, 0),
        "replica_id": (-1,), "max_bytes": (1, 100, 1 << 20), "partition_max_bytes": (0, 1 << 20),
        "fetch_offset": (-1, 0, 1, 2, 3, 4, 5),
    },
    "ShareFetch": {"max_wait_ms": (0, 1), "max_bytes": (1, 100, 1 << 20), "share_acquire_mode": (0, 1)},
    "ListOffsets": {
        "isolation_level": (0, 1), "replica_id": (-1,), "timestamp": (*range(-7, 2), TIMESTAMP, TIMESTAMP + 1),
    },
    "OffsetForLeaderEpoch": {"replica_id": (-1, -2)},
    "Produce": {"acks": (-1, 1), "transactional_id": (None,)},
    "InitProducerId": {"transactional_id": (None, None, "")},
}  # fmt: skip
"""Restricts the values that random requests use for some fields, as {API: {field: values}}.

Other values could make the broker wait, or affect other test cases.
"""


_REACH, _ELEMENT = 12, 3
"""Limits for `smaller`, which removes a list element from a request by deleting the random numbers that built it.

It has to guess which numbers those are. It assumes that they start at most `_REACH` positions after the number that
chose the list's length, and that there are at most `_ELEMENT` of them.
"""


class Draws:
    """The source of the choices that build a random request: a random generator, or a saved list to replay.

    `taken` has the index of each option chosen so far, so that the same request can be built again.
    """

    def __init__(self, source: random.Random | Sequence[int]) -> None:
        self._source = source
        self.taken: list[int] = []

    def choice(self, options: Sequence[T]) -> T:
        """Pick one of the options. Once the replayed choices are used up, pick the first."""
        if isinstance(self._source, random.Random):
            number = self._source.randrange(len(options))
        else:
            at = len(self.taken)
            number = min(self._source[at], len(options) - 1) if at < len(self._source) else 0
        self.taken.append(number)
        return options[number]

    def is_left_out(self) -> bool:
        """Decide whether a nullable field is null.

        When generating a new request, null has a probability of 1 / _NULL_ODDS. When replaying, the recorded choice is
        used, or null if no recorded choices are left.
        """
        if isinstance(self._source, random.Random):
            number = 0 if self._source.randrange(_NULL_ODDS) == _NULL_ODDS - 1 else 1
        else:
            at = len(self.taken)
            number = min(self._source[at], 1) if at < len(self._source) else 0
        self.taken.append(number)
        return number == 0


def smaller(draws: Sequence[int]) -> Iterator[list[int]]:
    """Yield simpler variants of `draws`, the random choices that generated a request, to minimize that request.

    The variants first delete runs of choices, then lower single choices, and finally do both at once. Doing both can
    remove an array element: it lowers the array's length by one, and deletes the choices that built the element.
    """
    size = max(1, len(draws) // 2)
    while size:
        for start in range(0, len(draws), size):
            yield [*draws[:start], *draws[start + size :]]
        size //= 2
    for at, number in enumerate(draws):
        for less in {0, number // 2, number - 1} - {number, -1}:
            yield [*draws[:at], less, *draws[at + 1 :]]
    for at, number in enumerate(draws):
        for start in range(at + 1, min(len(draws), at + 1 + _REACH)) if number else ():
            for width in range(1, _ELEMENT + 1):
                yield [*draws[:at], number - 1, *draws[at + 1 : start], *draws[start + width :]]


class Pools:
    """The candidate values for the fields of random requests, including newly created topics and a group."""

    def __init__(self, run: Run, api: str) -> None:
        self._api = api
        self._fixed = FIXED.get(api, {})
        topics = [run.topic(2), run.topic(1, cleanup_policy="compact")]
        run.produce(topics[0], batch(b"a", b"b", key=b"k"), batch(b"c", key=b"k"))
        group = coordinator(run, run.new_name("group"))
        run.producer_id()
        names = (topics[0].name, topics[0].name, topics[1].name, f"{run.plan.token}no.such.topic", "", "a/b")
        ids = (topics[0].topic_id, topics[0].topic_id, topics[1].topic_id, b"\x11" * 16, bytes(16))
        for unknown in ids[3:]:
            run.names.call("id of", uuid_text(unknown), unknown[:1].hex())
        # Never commit offsets to the group with the empty name, because other cases would see them.
        groups = (group, group, f"{group}.no.such", *(() if api == "OffsetCommit" else ("",)))
        keys = ("retention.ms", "cleanup.policy", "num.partitions", "no.such.key", "log.retention.ms", "")
        self._strings: dict[str, tuple[str, ...]] = {
            "topic": names, "topic_name": names, "name": names, "topic_names": names, "group_id": groups,
            "groups": groups, "groups_names": groups, "key": groups, "coordinator_keys": groups,
            "resource_name": (*names, "1", "2"), "configuration_keys": keys,
            "value": ("5", "x", "", "compact", "delete"),
            "member_id": ("", "no-such-member"),
        }  # fmt: skip
        self._config_names = keys
        # Kafka fails a Fetch in which another unknown id follows the zero topic id. See the case fetch.zero_id.
        self._ids = ids[:-1] if api == "Fetch" else ids
        self._batches = (batch(b"r", key=b"k"), batch(b"r"), batch(b"r", b"s", key=b"k", compression=1), b"", b"x")

    def message(self, cls: type[Struct], version: int, draws: Draws) -> dict[str, Any]:
        """Pick a random value for each field that the struct `cls` has in `version`."""
        return {f.name: self._value(cls, f, version, draws) for f in cls.__schema__.fields if f.exists_in(version)}

    def _value(self, cls: type[Struct], field: Field, version: int, draws: Draws) -> Any:
        if field.name == "timeout_ms":
            return 30000  # with a short timeout, Kafka's controller may not respond in time
        if field.name in self._fixed:
            return draws.choice(self._fixed[field.name])
        if field.nullable_in(version) and field.type != "RecordBytes" and draws.is_left_out():
            return None if (self._api, field.name) not in NOT_NULL else []
        if field.array:
            lengths = _LENGTHS[1:] if (self._api, field.name) in NOT_EMPTY else _LENGTHS
            return [self._element(cls, field, version, draws) for _ in range(draws.choice(lengths))]
        return self._element(cls, field, version, draws)

    def _element(self, cls: type[Struct], field: Field, version: int, draws: Draws) -> Any:
        choice = draws.choice
        if field.struct is not None:
            return self.message(field.struct, version, draws)
        if field.type == "string":
            if field.name == "name" and "Config" in cls.__name__:
                return choice(self._config_names)
            return choice(self._strings.get(field.name, ("", "x")))
        if field.name in ("resource_type", "resource_types"):
            return choice((2, 2, 4, 8, 16, 32, 0))
        if field.type == "RecordBytes":
            return choice(self._batches)
        by_type: dict[str, Callable[[], Any]] = {
            "uuid": lambda: choice(self._ids),
            "bool": lambda: choice((False, True)),
            "bytes": lambda: choice((b"", b"x")),
        }
        return by_type.get(field.type, lambda: choice(INTEGERS + LIMITS.get(field.type, ())))()


def is_ambiguous(name: str, values: dict[str, Any]) -> bool:
    """Return whether to skip a random request because Kafka's response to it cannot be compared.

    An example is a Produce request that names a partition twice. For such requests, Kafka mixes up the items, never
    responds, or fails the whole request. Dedicated test cases cover these behaviours, and known.py lists them.
    """
    topics = values.get("topics") or ()
    if name == "Metadata":
        return any(topic["name"] is None and not any(topic.get("topic_id", b"")) for topic in topics)
    if name == "DescribeTopicPartitions":
        return any(not topic["name"] for topic in topics)
    if "ShareGroupState" in name and not name.startswith("Initialize"):
        return len({bool(topic["partitions"]) for topic in topics}) == 2
    places: list[tuple[Any, ...]]
    if name == "Produce":
        places = [
            (t.get("name"), t.get("topic_id"), p["index"]) for t in values["topic_data"] for p in t["partition_data"]
        ]
    elif name == "AlterConfigs":
        places = [(r["resource_type"], r["resource_name"]) for r in values["resources"]]
    else:
        return False
    return len(set(places)) < len(places)


def lowest(name: str, key: int) -> int:
    """Return the lowest version of an API to use in random requests."""
    return LOWEST.get(name, APIS[key].low)
