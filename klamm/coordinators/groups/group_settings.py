"""Broker settings for groups and offsets, and the settings that individual groups can override."""

from __future__ import annotations

import math
from collections.abc import Callable, Mapping
from typing import Any, Final, Protocol

from klamm.metadata.image.image import EMPTY, GROUP_RESOURCE, MetadataImage
from klamm.tuples import NamedTuple

QUICK_INTERVAL_MS: Final = 100
"""The short heartbeat interval that members get while their group is changing.

It is used only if the coordinator adapts heartbeat intervals (see `heartbeats.py`).
"""


class GroupConfig(Protocol):
    """Typed access to broker settings by their Kafka names."""

    def int(self, name: str, /) -> int: ...

    def string(self, name: str, /) -> str: ...

    def strings(self, name: str, /) -> tuple[str, ...]: ...

    def bool(self, name: str, /) -> bool: ...


class ConsumerSettings(NamedTuple):
    """Broker settings for consumer groups, with Kafka's defaults."""

    is_enabled: bool = True
    """Whether group.coordinator.rebalance.protocols includes "consumer"."""
    max_size: int = 2147483647
    assignors: tuple[str, ...] = ("uniform", "range")
    """The available assignors. The first is used unless members prefer another."""
    allows_upgrade: bool = True
    """Whether a classic group becomes a consumer group when a member with the consumer protocol joins."""
    allows_downgrade: bool = True
    """Whether a consumer group becomes a classic group when the last member with the consumer protocol leaves."""
    pattern_refresh_interval_ms: int = 600000
    pattern_refresh_min_interval_ms: int = 10000
    """The minimum time between two attempts to match a group's regexes against the topics, even if topics were created
    in between.

    It is not configurable in Kafka. If `klamm.lenient` is set, it is 0.
    """


class ShareGroupSettings(NamedTuple):
    """Broker settings for share groups, with Kafka's defaults."""

    max_size: int = 200
    initialize_retry_interval_ms: int = 30000
    """The time after which the request to initialize a partition is sent to the share coordinator again if it has not
    succeeded.
    """


class StreamsSettings(NamedTuple):
    """Broker settings for streams groups, with Kafka's defaults."""

    is_enabled: bool = True
    """Whether group.coordinator.rebalance.protocols includes "streams"."""
    max_size: int = 2147483647
    repeats_tasks: bool = False
    """Whether to resend a member's assigned tasks if its heartbeat reports different tasks.

    `klamm.lenient` enables this.
    """


class GroupSettings(NamedTuple):
    """The group coordinator's broker settings, with Kafka's defaults."""

    max_size: int = 2147483647
    initial_rebalance_delay_ms: int = 3000
    min_session_timeout_ms: int = 6000
    max_session_timeout_ms: int = 1800000
    new_member_join_timeout_ms: int = 300000
    """How long a new member may wait for its first rebalance. As in Kafka, this is not configurable."""
    offset_metadata_max_bytes: int = 4096
    offsets_retention_ms: int = 10080 * 60000
    offsets_retention_check_interval_ms: int = 600000
    compression: int = 0
    load_buffer_size_bytes: int = 5242880
    commit_timeout_ms: int = 5000
    consumer: ConsumerSettings = ConsumerSettings()
    share: ShareGroupSettings = ShareGroupSettings()
    streams: StreamsSettings = StreamsSettings()
    expects_former_members: bool = False
    """Whether any missing group may have members from an earlier cluster at this address, which should rejoin.

    This needs both `klamm.replaces.cluster` and `klamm.lenient`.
    """


def group_settings(config: GroupConfig) -> GroupSettings:
    """Read the group coordinator's settings from a broker config."""
    migration = config.string("group.consumer.migration.policy").lower()
    return GroupSettings(
        max_size=config.int("group.max.size"),
        initial_rebalance_delay_ms=config.int("group.initial.rebalance.delay.ms"),
        min_session_timeout_ms=config.int("group.min.session.timeout.ms"),
        max_session_timeout_ms=config.int("group.max.session.timeout.ms"),
        offset_metadata_max_bytes=config.int("offset.metadata.max.bytes"),
        offsets_retention_ms=config.int("offsets.retention.minutes") * 60000,
        offsets_retention_check_interval_ms=config.int("offsets.retention.check.interval.ms"),
        compression=config.int("offsets.topic.compression.codec"),
        load_buffer_size_bytes=config.int("offsets.load.buffer.size"),
        commit_timeout_ms=config.int("offsets.commit.timeout.ms"),
        consumer=ConsumerSettings(
            is_enabled="consumer" in config.strings("group.coordinator.rebalance.protocols"),
            max_size=config.int("group.consumer.max.size"),
            assignors=tuple(map(_assignor_name, config.strings("group.consumer.assignors"))),
            allows_upgrade=migration in ("upgrade", "bidirectional"),
            allows_downgrade=migration in ("downgrade", "bidirectional"),
            pattern_refresh_interval_ms=config.int("group.consumer.regex.refresh.interval.ms"),
            pattern_refresh_min_interval_ms=0 if config.bool("klamm.lenient") else 10000,
        ),
        share=ShareGroupSettings(
            max_size=config.int("group.share.max.size"),
            initialize_retry_interval_ms=config.int("group.share.initialize.retry.interval.ms"),
        ),
        streams=StreamsSettings(
            is_enabled="streams" in config.strings("group.coordinator.rebalance.protocols"),
            max_size=config.int("group.streams.max.size"),
            repeats_tasks=config.bool("klamm.lenient"),
        ),
        expects_former_members=config.bool("klamm.replaces.cluster") and config.bool("klamm.lenient"),
    )


def _assignor_name(text: str) -> str:
    """Return an assignor's short name, given either that name or its Java class name."""
    return text.rpartition(".")[2].removesuffix("Assignor").lower()


GroupValues = Callable[[MetadataImage, str], Mapping[str, Any]]
"""A function that returns a group's effective config."""


def default_values(image: MetadataImage, group_id: str) -> Mapping[str, Any]:
    """Return Kafka's default group config. It is used if the coordinator runs without a broker."""
    times = {"session.timeout.ms": 45000, "heartbeat.interval.ms": 5000, "assignment.interval.ms": 1000}
    return {
        **{f"{protocol}.{name}": time for protocol in ("consumer", "share", "streams") for name, time in times.items()},
        "streams.initial.rebalance.delay.ms": 3000,
        "streams.num.standby.replicas": 0,
        "streams.rack.aware.assignment.tags": (),
        "streams.task.offset.interval.ms": 60000,
        "streams.acceptable.recovery.lag": 10000,
    }


_SMALL_GROUP: Final = 32
_MEMBERS_PER_MS: Final = 10


class GroupTimes(NamedTuple):
    """The timeouts and intervals that a group's config can override."""

    session_timeout_ms: int
    heartbeat_interval_ms: int
    assignment_interval_ms: int
    """The minimum time between two target assignments."""
    is_paced: bool = False
    """Whether the coordinator may choose shorter heartbeat intervals, see `heartbeats.py`."""
    assignment_interval_ms_max: int = 0
    """The longest assignment interval that the coordinator chooses when it lengthens the interval for a large group."""

    def assignment_interval_of(self, members: int) -> int:
        """Return the assignment interval for a group with this many members.

        Computing an assignment is O(n), so large groups batch joins to avoid O(n²) work.
        """
        if members <= _SMALL_GROUP:
            return self.assignment_interval_ms
        return max(self.assignment_interval_ms, min(members // _MEMBERS_PER_MS, self.assignment_interval_ms_max))


class StreamsValues(NamedTuple):
    """The settings that a streams group's config can override in addition to `GroupTimes`."""

    initial_delay_ms: int
    """How long the first members of an empty group wait for more members to join before tasks are assigned."""
    standbys: int
    required_tags: tuple[str, ...]
    """Client tags that all members should have."""
    offset_interval_ms: int
    recovery_lag: int
    configs: tuple[tuple[str, str], ...]
    """The settings that affect assignments, in the form stored in the group's record."""


class GroupConfigCache:
    """Caches each group's settings, because every heartbeat needs them.

    The cache is cleared when a dynamic config changes.
    """

    def __init__(self, values: GroupValues) -> None:
        self._values = values
        self._configs = EMPTY.configs
        self._times: dict[tuple[str, str], GroupTimes] = {}
        self._streams: dict[str, StreamsValues] = {}

    def of(self, image: MetadataImage, group_id: str, protocol: str = "consumer") -> GroupTimes:
        """Return a group's timeouts and intervals. `protocol` is the settings prefix: consumer, share or streams."""
        name = self._resource(image, group_id)
        times = self._times.get((protocol, name))
        if times is None:
            values = self._values(image, name)
            times = self._times[protocol, name] = GroupTimes(
                values[f"{protocol}.session.timeout.ms"],
                values[f"{protocol}.heartbeat.interval.ms"],
                values[f"{protocol}.assignment.interval.ms"],
                values.get(f"{protocol}.min.heartbeat.interval.ms", math.inf) <= QUICK_INTERVAL_MS,
                values.get(f"{protocol}.max.assignment.interval.ms", 0),
            )
        return times

    def of_streams(self, image: MetadataImage, group_id: str) -> StreamsValues:
        """Return a group's streams-specific settings."""
        name = self._resource(image, group_id)
        cached = self._streams.get(name)
        if cached is None:
            values = self._values(image, name)
            standbys, tags = values["streams.num.standby.replicas"], values["streams.rack.aware.assignment.tags"] or ()
            configs = {"num.standby.replicas": str(standbys), "rack.aware.assignment.tags": ",".join(tags)}
            cached = self._streams[name] = StreamsValues(
                values["streams.initial.rebalance.delay.ms"],
                standbys,
                tuple(tags),
                values["streams.task.offset.interval.ms"],
                values["streams.acceptable.recovery.lag"],
                tuple((key, text) for key, text in configs.items() if text),
            )
        return cached

    def _resource(self, image: MetadataImage, group_id: str) -> str:
        """Return the cache key for a group: its id if it has its own config, and otherwise "".

        This also clears the caches if the dynamic configs have changed.
        """
        if self._configs is not image.configs:
            self._configs = image.configs
            self._times.clear()
            self._streams.clear()
        return group_id if (GROUP_RESOURCE, group_id) in image.configs else ""
