"""Builds a node's `Broker` object and wires its dependencies together."""

from __future__ import annotations

from collections.abc import Callable, Collection, Iterable, Sequence
from functools import partial
from typing import TYPE_CHECKING

from klamm.coordinators.groups import GROUP_METADATA_TOPIC
from klamm.coordinators.shares import SHARE_STATE_TOPIC
from klamm.coordinators.transactions import TRANSACTION_STATE_TOPIC
from klamm.kproto import apis
from klamm.runtime.steps import Work
from klamm.server.broker import Broker
from klamm.server.broker_lifecycle import BrokerLifecycle
from klamm.server.config.settings import Settings
from klamm.server.fetching.fetch_sessions import FetchSessions
from klamm.server.network.broker_channels import BrokerChannels
from klamm.server.network.call import serve_on_controller
from klamm.server.network.controller_channel import ControllerChannel
from klamm.server.producer_ids import ProducerIds
from klamm.server.replication.replicas import Replicas
from klamm.server.replication.replication_context import ReplicationDependencies
from klamm.server.replication.transaction_partitions import TransactionPartitions
from klamm.server.replication.transaction_verification import RetryLimits, TransactionVerification
from klamm.server.security.new_policies import new_policies
from klamm.server.topic_creation import TopicCreation

if TYPE_CHECKING:
    from klamm.client.channel import Channels
    from klamm.coordinators.groups.group_coordinator import GroupCoordinator
    from klamm.coordinators.shares.share_coordinator import ShareCoordinator
    from klamm.coordinators.transactions.markers import Failures, Marker
    from klamm.coordinators.transactions.transaction_coordinator import TransactionCoordinator
    from klamm.kproto.request import RequestContext, TopicPartition
    from klamm.log.dirs.log_dirs import LogDirs
    from klamm.metadata.node_metadata import MetadataNode
    from klamm.runtime.entropy import Entropy
    from klamm.server.config.broker_config import BrokerConfig
    from klamm.server.network.request_counts import RequestCount
    from klamm.server.shares.end_offsets import Partitions
    from klamm.server.shares.state_client import ShareStateClient


def new_broker(
    config: BrokerConfig,
    metadata: MetadataNode,
    to_controllers: Channels,
    to_brokers: Channels,
    log_dirs: LogDirs,
    entropy: Entropy,
) -> Broker:
    """Create the `Broker` object of a node. A controller-only node gets no replicas, coordinators or fetch sessions."""
    broker, runtime = Broker(), log_dirs.runtime
    broker.node_id, broker.cluster_id, broker.config = config.node_id, metadata.storage.cluster_id, config
    broker.runtime, broker.clock, broker.kafka_clock = runtime, runtime.clock, runtime.kafka_clock
    broker.entropy, broker.log_dirs = entropy, log_dirs
    broker.settings = Settings(config, config.node_id)
    broker.metadata = metadata
    broker.policies = new_policies(config.static, metadata)
    broker.controller = ControllerChannel(
        metadata,
        partial(serve_on_controller, broker),
        to_controllers,
        str(config.node_id),
        config.int("controller.socket.timeout.ms"),
        config.int("broker.session.timeout.ms") / 2,
    )
    if config.is_broker:
        broker.channels = to_brokers
        _add_broker_parts(broker, to_brokers)
    return broker


def _add_broker_parts(broker: Broker, channels: Channels) -> None:
    config, metadata, clock, entropy = broker.config, broker.metadata, broker.clock, broker.entropy
    lifecycle = broker.lifecycle = BrokerLifecycle(
        broker.controller,
        metadata,
        broker.log_dirs,
        clock,
        entropy,
        heartbeat_ms=config.int("broker.heartbeat.interval.ms"),
        session_ms=config.int("broker.session.timeout.ms"),
        registration_timeout_ms=config.int("initial.broker.registration.timeout.ms"),
    )
    dependencies = ReplicationDependencies(
        channels, broker.runtime.steps, broker.controller, lambda: lifecycle.broker_epoch
    )
    broker.replicas = Replicas(config.node_id, broker.log_dirs, broker.settings, dependencies)
    lifecycle.applied_offset = lambda: broker.replicas.applied_offset(metadata.current_offset)
    broker.version_limits = config.version_limits
    broker.is_lenient = config.bool("klamm.lenient")
    broker.topics = TopicCreation(config, metadata, broker.controller)
    broker.producer_ids = ProducerIds(config.node_id, broker.controller, lifecycle)
    broker.fetch_sessions = FetchSessions(config.int("max.incremental.fetch.session.cache.slots"), entropy)
    broker.fetch_max_bytes = config.int("fetch.max.bytes")
    broker.fetch_max_wait_ms = config.int("klamm.fetch.max.wait.ms")

    request_timeout_ms = config.int("request.timeout.ms")
    brokers = broker.brokers = BrokerChannels(channels, broker.replicas.endpoint, broker)

    _add_coordinators(broker, brokers)
    broker.verification = TransactionVerification(
        broker.replicas,
        TransactionPartitions(brokers, broker.runtime.steps, lambda: broker.replicas.image, request_timeout_ms),
        broker.settings,
        broker.runtime,
        RetryLimits(
            config.int("add.partitions.to.txn.retry.backoff.ms"),
            min(config.int("add.partitions.to.txn.retry.backoff.max.ms"), request_timeout_ms),
        ),
        _LocalCoordinator(broker).confirms,
    )


class _LocalCoordinator:
    """Lets the partitions that this broker leads call its transaction coordinator directly."""

    def __init__(self, broker: Broker) -> None:
        self._broker = broker
        self._count: RequestCount | None = None

    def confirms(
        self, transactional_id: str, producer: tuple[int, int], partitions: frozenset[TopicPartition], adds: bool
    ) -> bool:
        broker = self._broker
        if not (
            broker.has_transactions and broker.transactions.confirms_now(transactional_id, producer, partitions, adds)
        ):
            return False
        self._count = self._count or _own_requests(broker, apis.ADD_PARTITIONS_TO_TXN)
        self._count.requests += 1
        return True


def _own_requests(broker: Broker, api_key: int) -> RequestCount:
    """Return the counter for direct calls. The metrics count them as the requests that Kafka sends to itself."""
    return broker.request_counts.of(api_key, apis.APIS[api_key].high, None)


def _add_coordinators(broker: Broker, brokers: BrokerChannels) -> None:
    config, metadata, runtime = broker.config, broker.metadata, broker.runtime

    def partition_count(topic_name: str, setting: str) -> int:
        # The setting may have had a different value when the topic was created.
        topic = metadata.image.topics.by_name.get(topic_name)
        return config.int(setting) if topic is None else len(topic.partitions)

    def new_share_states() -> ShareStateClient:
        # Imported lazily, because only share groups need it.
        from klamm.server.shares.state_client import ShareStateClient

        return ShareStateClient(
            brokers,
            lambda: metadata.image,
            lambda: runtime.steps.begin(broker.topics.create([SHARE_STATE_TOPIC])),
            config.int("request.timeout.ms"),
        )

    def new_share_coordinator() -> ShareCoordinator:
        from klamm.coordinators.shares.share_coordinator import ShareCoordinator
        from klamm.coordinators.shares.share_settings import share_settings

        return ShareCoordinator(
            share_settings(config),
            runtime,
            lambda: partition_count(SHARE_STATE_TOPIC, "share.coordinator.state.topic.num.partitions"),
            lambda: metadata.image,
        )

    broker.new_groups = lambda: _new_groups(
        broker, lambda: partition_count(GROUP_METADATA_TOPIC, "offsets.topic.num.partitions")
    )
    broker.new_transactions = lambda: _new_transactions(
        broker, lambda: partition_count(TRANSACTION_STATE_TOPIC, "transaction.state.log.num.partitions")
    )
    broker.new_share_coordinator = new_share_coordinator
    broker.new_share_states = new_share_states

    def end_offsets(partitions: Iterable[tuple[str, int]]) -> Work[Partitions]:
        from klamm.server.shares import end_offsets as requests

        return requests.end_offsets(brokers, lambda: metadata.image, partitions, config.int("request.timeout.ms"))

    broker.end_offsets = end_offsets


def _new_transactions(broker: Broker, partition_count: Callable[[], int]) -> TransactionCoordinator:
    # Imported lazily, because only transactions need them.
    from klamm.coordinators.transactions.markers import LocalLeader
    from klamm.coordinators.transactions.transaction_coordinator import CoordinatorDependencies, TransactionCoordinator
    from klamm.coordinators.transactions.transaction_settings import transaction_settings
    from klamm.server.handlers.write_txn_markers import write_markers

    def write_here(markers: Sequence[Marker]) -> Work[Failures]:
        _own_requests(broker, apis.WRITE_TXN_MARKERS).requests += 1
        return write_markers(broker, markers)

    dependencies = CoordinatorDependencies(
        partition_count,
        lambda: broker.metadata.image,
        broker.producer_ids.next,
        lambda node_id: broker.brokers.open(node_id, "klamm-node-markers", broker.config.int("request.timeout.ms")),
        LocalLeader(broker.node_id, write_here),
    )
    return TransactionCoordinator(transaction_settings(broker.config), broker.runtime, dependencies)


def _new_groups(broker: Broker, partition_count: Callable[[], int]) -> GroupCoordinator:
    from klamm.coordinators.groups.group_coordinator import GroupCoordinator
    from klamm.coordinators.groups.group_settings import group_settings
    from klamm.server.security.permissions import Operation
    from klamm.server.security.topic_access import refused_topics

    def hidden_topics(context: RequestContext, names: Collection[str]) -> Collection[str]:
        return refused_topics(broker, context, Operation.DESCRIBE, names)

    return GroupCoordinator(
        group_settings(broker.config),
        broker.runtime,
        broker.entropy,
        partition_count,
        lambda: broker.metadata.image,
        broker.settings.group,
        hidden_topics,
        lambda: broker.share_states,
    )
