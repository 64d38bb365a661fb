"""State shared by all replicas of a broker: other brokers' status, ISR changes, fetchers, throttles and wakeups.

If no `ReplicationDependencies` are given, the broker sends no requests to other nodes. That is enough for
single-replica partitions.
"""

from __future__ import annotations

import logging
from collections.abc import Callable, Iterable, Sequence
from typing import TYPE_CHECKING, Final

from klamm.metadata.image.image import BROKER_RESOURCE, EMPTY
from klamm.server.quotas.replication_quota import FOLLOWER, LEADER, ReplicationQuota
from klamm.system.descriptors import importing
from klamm.tuples import NamedTuple

if TYPE_CHECKING:
    from klamm.client.channel import Channels
    from klamm.metadata.image.cluster import Endpoint
    from klamm.metadata.image.image import MetadataImage
    from klamm.runtime.clock import Clock, Timer
    from klamm.runtime.steps import Scheduler
    from klamm.server.config.settings import Settings
    from klamm.server.network.controller_channel import ControllerClient
    from klamm.server.replication.alter_partition import AlterPartitionManager
    from klamm.server.replication.followed_partition import FollowedPartition
    from klamm.server.replication.isr import IsrChange
    from klamm.server.replication.partition import Partition
    from klamm.server.replication.replica import Wakeable
    from klamm.server.replication.replica_fetchers import ReplicaFetchers

log = logging.getLogger(__name__)

_NO_BROKER_EPOCH: Final = -1

RACK_AWARE = "org.apache.kafka.common.replica.RackAwareReplicaSelector"


class ReplicationDependencies(NamedTuple):
    """The dependencies for replicating with other brokers.

    `broker_epoch` returns this broker's epoch, or -1 if the broker is not registered.
    """

    channels: Channels
    steps: Scheduler
    controller: ControllerClient
    broker_epoch: Callable[[], int]


class ReplicationContext:
    """The `PartitionContext` of all partitions of one broker. `image` is replaced with every metadata change."""

    def __init__(
        self, node_id: int, settings: Settings, clock: Clock, dependencies: ReplicationDependencies | None
    ) -> None:
        self.image: MetadataImage | None = None
        self.foreign_ports: Sequence[int] = ()
        self.clock = clock
        self._node_id = node_id
        self._settings = settings
        self._dependencies = dependencies
        self._to_wake: list[Wakeable] = []
        name = self._text("inter.broker.listener.name") or self._text("security.inter.broker.protocol") or ""
        self._inter_broker = name.upper()
        self.lag_max_ms = self._int("replica.lag.time.max.ms")
        self.selects_by_rack = self._text("replica.selector.class") == RACK_AWARE
        self.leader_quota = self._quota(LEADER)
        self.follower_quota = self._quota(FOLLOWER)
        self.moving_quota = ReplicationQuota(
            clock,
            node_id,
            lambda _: (),
            window_count=self._int("alter.log.dirs.replication.quota.window.num"),
            window_ms=self._int("alter.log.dirs.replication.quota.window.size.seconds") * 1000,
        )
        """The throttle for moves between log directories; it applies to all replicas."""
        self._isr_changes: AlterPartitionManager | None = None
        self._fetchers: ReplicaFetchers | None = None
        """The replica fetchers, or None until they are first needed.

        They and `_isr_changes` are created lazily, because a single broker needs neither.
        """
        self._timer: Timer | None = None
        self._is_closed = False

    def _new_fetchers(self, dependencies: ReplicationDependencies) -> ReplicaFetchers:
        with importing():
            from klamm.server.network.broker_channels import BrokerChannels
            from klamm.server.replication.following import fetch_version
            from klamm.server.replication.replica_fetcher import FetcherDependencies, FetcherSettings
            from klamm.server.replication.replica_fetchers import ReplicaFetchers

        settings = FetcherSettings(
            wait_max_ms=self._int("replica.fetch.wait.max.ms"),
            min_bytes=self._int("replica.fetch.min.bytes"),
            response_max_bytes=self._int("replica.fetch.response.max.bytes"),
            partition_max_bytes=self._int("replica.fetch.max.bytes"),
            backoff_ms=self._int("replica.fetch.backoff.ms"),
            socket_timeout_ms=self._int("replica.socket.timeout.ms"),
            is_lenient=self._value("klamm.lenient") is True,
        )
        fetcher_dependencies = FetcherDependencies(
            self._node_id,
            BrokerChannels(dependencies.channels, self.endpoint),
            dependencies.steps,
            settings,
            dependencies.broker_epoch,
            lambda: fetch_version((self.image or EMPTY).metadata_version),
            self.follower_quota,
            self.read_done,
        )
        return ReplicaFetchers(fetcher_dependencies, self._int("num.replica.fetchers"))

    # -- settings --

    def _value(self, name: str) -> object:
        return self._settings.broker(self.image or EMPTY, name)

    def _int(self, name: str) -> int:
        value = self._value(name)
        assert isinstance(value, int)
        return value

    def _text(self, name: str) -> str | None:
        value = self._value(name)
        return None if value is None else str(value)

    def _quota(self, prefix: str) -> ReplicationQuota:
        def throttled(topic: str) -> Iterable[str]:
            value = self._settings.topic(self.image or EMPTY, topic)[f"{prefix}.replicas"]
            assert isinstance(value, Iterable)
            return [str(pair) for pair in value]

        quota = ReplicationQuota(
            self.clock,
            self._node_id,
            throttled,
            window_count=self._int("replication.quota.window.num"),
            window_ms=self._int("replication.quota.window.size.seconds") * 1000,
        )
        quota.reconfigure(self._rate(f"{prefix}.rate"))
        return quota

    def _rate(self, setting: str) -> float:
        """Return a throttle rate in bytes per second. Rates can only be set dynamically, per broker or cluster-wide."""
        image = self.image or EMPTY
        for name in (str(self._node_id), ""):
            text = image.config(BROKER_RESOURCE, name).get(setting)
            if text is not None:
                return float(text)
        return float("inf")

    def reconfigure(self) -> None:
        """Apply changed dynamic settings."""
        self.leader_quota.reconfigure(self._rate(f"{LEADER}.rate"))
        self.follower_quota.reconfigure(self._rate(f"{FOLLOWER}.rate"))
        self.moving_quota.reconfigure(self._rate("replica.alter.log.dirs.io.max.bytes.per.second"))
        if self._fetchers is not None:
            self._fetchers.resize(self._int("num.replica.fetchers"))

    # -- time and wakeups --

    def every_half_lag(self, work: Callable[[], None]) -> None:
        """Call `work` twice per `replica.lag.time.max.ms`, which is how often Kafka checks the ISR."""

        def run() -> None:
            self._timer = self.clock.call_later(self.lag_max_ms / 2, run)
            work()
            self.read_done()

        self._timer = self.clock.call_later(self.lag_max_ms / 2, run)

    def now_ms(self) -> float:
        return self.clock.monotonic_ms()

    def wake_later(self, waiting: Wakeable) -> None:
        """Add `waiting` to the objects that the next call to `read_done` wakes."""
        self._to_wake.append(waiting)

    def read_done(self) -> None:
        """Wake the requests that wait for partitions that have changed.

        This is called each time the requests from one socket read have been served. Code that changes a partition at
        any other time must call it too.
        """
        while self._to_wake:
            to_wake, self._to_wake[:] = list(self._to_wake), []
            for waiting in to_wake:
                try:
                    waiting.wake()
                except Exception:
                    log.exception("cannot serve a request that waited for a partition")

    # -- other brokers --

    def is_eligible(self, replica_id: int, broker_epoch: int | None) -> bool:
        """Return whether a broker may join the ISR: it is active, and has not restarted since its last fetch.

        Active means neither fenced nor shutting down.
        """
        broker = None if self.image is None else self.image.cluster.brokers.get(replica_id)
        return (
            broker is not None
            and broker.is_active
            and broker_epoch is not None
            and broker_epoch in (_NO_BROKER_EPOCH, broker.broker_epoch)
        )

    def is_alive(self, replica_id: int) -> bool:
        broker = None if self.image is None else self.image.cluster.brokers.get(replica_id)
        return broker is not None and not broker.fenced

    def is_stale(self, replica_id: int, broker_epoch: int) -> bool:
        """Return whether a fetch with this broker epoch was sent before the broker's last restart."""
        broker = None if self.image is None else self.image.cluster.brokers.get(replica_id)
        return broker is not None and _NO_BROKER_EPOCH < broker_epoch < broker.broker_epoch

    def endpoint(self, broker_id: int) -> Endpoint | None:
        """Return a broker's inter-broker endpoint, or None if it is unknown."""
        return None if self.image is None else self.endpoint_in(self.image, broker_id)

    def endpoint_in(self, image: MetadataImage, broker_id: int) -> Endpoint | None:
        broker = image.cluster.brokers.get(broker_id)
        endpoint = None if broker is None else broker.listeners.get(self._inter_broker)
        return None if endpoint is None or endpoint.port in self.foreign_ports else endpoint

    # -- requests to other nodes --

    def broker_epoch(self) -> int:
        return _NO_BROKER_EPOCH if self._dependencies is None else self._dependencies.broker_epoch()

    def propose(self, partition: Partition, change: IsrChange) -> None:
        """Request an ISR change from the controller."""
        if self._isr_changes is None and (dependencies := self._dependencies) is not None and not self._is_closed:
            with importing():
                from klamm.server.replication.alter_partition import AlterPartitionManager

            self._isr_changes = AlterPartitionManager(
                dependencies.controller, self.clock, self._node_id, dependencies.broker_epoch, self.read_done
            )
        if self._isr_changes is not None:
            self._isr_changes.propose(partition, change)

    @property
    def fetcher_requests(self) -> dict[str, int]:
        return {} if self._fetchers is None else self._fetchers.requests

    def follow(self, partition: FollowedPartition) -> None:
        """Fetch `partition` from its current leader."""
        if self._fetchers is None and self._dependencies is not None:
            self._fetchers = self._new_fetchers(self._dependencies)
        if self._fetchers is not None:
            self._fetchers.follow(partition)

    def unfollow(self, topic_id: bytes, index: int) -> None:
        if self._fetchers is not None:
            self._fetchers.unfollow((topic_id, index))

    def close(self) -> None:
        """Stop fetching, and send no more requests."""
        self._is_closed = True
        if self._timer is not None:
            self._timer.cancel()
        if self._isr_changes is not None:
            self._isr_changes.close()
        if self._fetchers is not None:
            self._fetchers.close()
