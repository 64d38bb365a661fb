"""Defines `Broker`, through which request handlers reach the rest of the node."""

from __future__ import annotations

from typing import TYPE_CHECKING, Any

from klamm.kproto.apis import APIS
from klamm.server.network.policies import NO_POLICIES
from klamm.server.network.request_counts import RequestCounts, is_service
from klamm.system.descriptors import importing

if TYPE_CHECKING:
    from collections.abc import Callable, Iterable, Mapping, Sequence

    from klamm.client.channel import Channels
    from klamm.coordinators.groups.group_coordinator import GroupCoordinator
    from klamm.coordinators.shares.share_coordinator import ShareCoordinator
    from klamm.coordinators.transactions.transaction_coordinator import TransactionCoordinator
    from klamm.log.dirs.log_dirs import LogDirs
    from klamm.metadata.image.cluster import ClusterImage
    from klamm.metadata.image.topics import TopicImage
    from klamm.metadata.node_metadata import MetadataNode
    from klamm.runtime.clock import Clock
    from klamm.runtime.entropy import Entropy
    from klamm.runtime.runtime import Runtime
    from klamm.runtime.steps import Work
    from klamm.server.broker_lifecycle import BrokerLifecycle
    from klamm.server.config.broker_config import BrokerConfig
    from klamm.server.config.settings import Settings
    from klamm.server.fetching.fetch_sessions import FetchSessions
    from klamm.server.http_services import HttpPort
    from klamm.server.network.broker_channels import BrokerChannels
    from klamm.server.network.controller_channel import ControllerChannel
    from klamm.server.network.node_listeners import NodeListeners
    from klamm.server.network.policies import Observer, Policies
    from klamm.server.producer_ids import ProducerIds
    from klamm.server.quotas.client_quotas import MetadataQuotas
    from klamm.server.replication.replicas import Replicas
    from klamm.server.replication.transaction_verification import TransactionVerification
    from klamm.server.security.sasl.token_expiry import TokenExpiry
    from klamm.server.shares.end_offsets import Partitions
    from klamm.server.shares.share_partitions import SharePartitions
    from klamm.server.shares.state_client import ShareStateClient
    from klamm.server.streams_topics import StreamsTopics
    from klamm.server.topic_creation import TopicCreation


class Broker:
    """The dependencies of a node's request handlers: metadata, replicas, coordinators, clocks and so on.

    `broker_assembly.py` fills in the attributes. On a controller-only node, the broker-specific ones stay unset.
    """

    __slots__ = (
        "_groups",
        "_keeps_group_events",
        "_share_coordinator",
        "_share_states",
        "_shares",
        "_streams_topics",
        "_transactions",
        "brokers",
        "channels",
        "client_quotas",
        "clock",
        "cluster_id",
        "config",
        "controller",
        "encoded_topics",
        "end_offsets",
        "entropy",
        "fetch_max_bytes",
        "fetch_max_wait_ms",
        "fetch_sessions",
        "is_lenient",
        "kafka_clock",
        "keeps_settlements",
        "lifecycle",
        "listeners",
        "log_dirs",
        "log_levels",
        "metadata",
        "new_groups",
        "new_share_coordinator",
        "new_share_states",
        "new_transactions",
        "node_id",
        "policies",
        "producer_ids",
        "registry_port",
        "replaced_key_stores",
        "replicas",
        "request_counts",
        "runtime",
        "settings",
        "token_expiries",
        "topics",
        "verification",
        "version_limits",
    )

    node_id: int
    cluster_id: str
    config: BrokerConfig
    """The static configuration."""
    settings: Settings
    """The effective settings of topics, groups and brokers, including dynamic changes."""
    metadata: MetadataNode
    controller: ControllerChannel
    """The channel to the active controller."""
    lifecycle: BrokerLifecycle | None
    """This broker's registration and heartbeats, or None on a controller-only node."""
    listeners: NodeListeners
    policies: Policies | None
    """The authorizer, quotas, fault rules and observers that apply to requests, or None if there are none."""
    client_quotas: MetadataQuotas | None
    """The clients' quota usage, or None if there has never been a quota. It outlasts changes of the quotas."""
    log_levels: Mapping[str, int]
    """The log levels that clients have set on this node (`config/log_levels.py`)."""
    token_expiries: Sequence[TokenExpiry]
    """The OAuth tokens that a test has expired with the `expire_tokens` control."""
    registry_port: HttpPort | None
    """The port of this broker's Schema Registry, if it runs one."""
    replicas: Replicas
    topics: TopicCreation
    new_groups: Callable[[], GroupCoordinator]
    """The factory for `groups`."""
    new_share_coordinator: Callable[[], ShareCoordinator]
    """The factory for `share_coordinator`."""
    end_offsets: Callable[[Iterable[tuple[str, int]]], Work[Partitions]]
    """Looks up the end offsets of (topic, partition) pairs, even if other brokers lead the partitions."""
    new_share_states: Callable[[], ShareStateClient]
    """The factory for `share_states`."""
    new_transactions: Callable[[], TransactionCoordinator]
    """The factory for `transactions`."""
    verification: TransactionVerification
    """Decides whether transactional batches may be appended."""
    producer_ids: ProducerIds
    fetch_sessions: FetchSessions
    fetch_max_bytes: int
    """The maximum size of a Fetch response, even if the client asks for more."""
    fetch_max_wait_ms: int
    """The maximum time that a consumer's fetch waits for records, even if it asks to wait longer."""
    version_limits: Mapping[int, int] | None
    """The highest version of each API that clients may use (`klamm.api.versions`), or None for no limits."""
    is_lenient: bool
    """Whether `klamm.lenient` is on. If so, some requests succeed that Kafka would fail or make the client retry."""
    log_dirs: LogDirs
    channels: Channels
    """Connections to other brokers."""
    brokers: BrokerChannels
    """Sends requests to any broker, including this one, by broker id."""
    runtime: Runtime
    clock: Clock
    """The real-time clock (`runtime.clock`)."""
    kafka_clock: Clock
    """The clock for sessions, transactions, retention and timestamps (`runtime.kafka_clock`)."""
    entropy: Entropy

    encoded_topics: dict[tuple[str, int, str, bool], tuple[TopicImage, ClusterImage, bytes]]
    """A cache of topics encoded for Metadata responses.

    The key is (topic name, API version, listener, whether authorized operations are included). The value has the
    encoded bytes, and the topic and cluster metadata that the bytes were built from.
    """

    replaced_key_stores: Mapping[str, str]
    """The PEM texts that the `rotate_certificates` control has put in the place of key store files, by their path."""

    keeps_settlements: bool
    """Whether to record how share groups settle their records, for the `settlements` control."""

    _groups: GroupCoordinator | None
    _share_coordinator: ShareCoordinator | None
    _share_states: ShareStateClient | None
    _shares: SharePartitions | None
    _streams_topics: StreamsTopics | None
    _transactions: TransactionCoordinator | None

    def __init__(self) -> None:
        self.encoded_topics = {}
        self.replaced_key_stores = {}
        self._keeps_group_events = self.keeps_settlements = False
        self.lifecycle = None
        self._groups = None
        self._share_coordinator = None
        self._share_states = None
        self._shares = None
        self._streams_topics = None
        self._transactions = None
        self.policies = None
        self.client_quotas = None
        self.log_levels = {}
        self.registry_port = None
        self.token_expiries = ()
        self.fetch_max_wait_ms = 0x7FFFFFFF
        self.is_lenient = False
        self.version_limits = None
        self.request_counts = RequestCounts()

    def setting_texts(self) -> Mapping[str, str]:
        """Return this node's effective settings as unparsed strings."""
        return self.settings.texts(self.metadata.image)

    def highest_version(self, api_key: int, client_id: str | None) -> int:
        """Return the highest version of an API that a client may use, or -1 if the API is disabled.

        `klamm.api.versions` does not limit klamm's own clients, such as other nodes.
        """
        if self.version_limits is None or is_service(client_id):
            return APIS[api_key].high
        return self.version_limits[api_key]

    def change_policies(self, **changes: Any) -> None:
        """Replace the given fields of `policies`, such as the authorizer or the quotas.

        If all fields are then unset, `policies` becomes None, so that requests skip all policy checks.
        """
        policies = (self.policies or NO_POLICIES)._replace(**changes)
        self.policies = None if policies == NO_POLICIES else policies

    def clear_log_levels(self) -> None:
        """Undo the clients' changes of log levels."""
        if self.log_levels:
            from klamm.server.config.log_levels import replace_levels

            replace_levels(self, {})

    def observe(self, observer: Observer, is_on: bool) -> None:
        """Add or remove an observer of requests."""
        others = tuple(each for each in (self.policies or NO_POLICIES).observers if each is not observer)
        self.change_policies(observers=(*others, observer) if is_on else others)

    @property
    def groups(self) -> GroupCoordinator:
        """The group coordinator. It is created on first use, because a new broker has no groups."""
        if self._groups is None:
            with importing():
                self._groups = self.new_groups()
            if self._keeps_group_events:
                self.keep_group_events()
        return self._groups

    def keep_group_events(self) -> None:
        """Record the groups' events from now on, for the controls or the console."""
        self._keeps_group_events = True
        if self._groups is not None:
            self._groups.events.start(self._topic_name)

    def _topic_name(self, topic_id: bytes) -> str | None:
        topic = self.metadata.image.topics.by_id.get(topic_id)
        return None if topic is None else topic.name

    @property
    def has_groups(self) -> bool:
        """Whether the group coordinator has been created."""
        return self._groups is not None

    @property
    def streams_topics(self) -> StreamsTopics:
        if self._streams_topics is None:
            with importing():
                from klamm.server.streams_topics import StreamsTopics

            self._streams_topics = StreamsTopics(self.controller, self.clock)
        return self._streams_topics

    @property
    def has_streams_topics(self) -> bool:
        """Whether `streams_topics` has been created."""
        return self._streams_topics is not None

    @property
    def transactions(self) -> TransactionCoordinator:
        """The transaction coordinator. It is created on first use, because most brokers start without transactions."""
        if self._transactions is None:
            with importing():
                self._transactions = self.new_transactions()
        return self._transactions

    @property
    def has_transactions(self) -> bool:
        """Whether the transaction coordinator has been created."""
        return self._transactions is not None

    @property
    def share_coordinator(self) -> ShareCoordinator:
        """The share coordinator. It is created on first use, because most brokers start without share groups."""
        if self._share_coordinator is None:
            with importing():
                self._share_coordinator = self.new_share_coordinator()
        return self._share_coordinator

    @property
    def has_share_coordinator(self) -> bool:
        """Whether the share coordinator has been created."""
        return self._share_coordinator is not None

    @property
    def share_states(self) -> ShareStateClient:
        """The client for the cluster's share coordinators, created on first use."""
        if self._share_states is None:
            with importing():
                self._share_states = self.new_share_states()
        return self._share_states

    def close_share_states(self) -> None:
        """Close the client for the share coordinators at shutdown, if it was ever created."""
        if self._share_states is not None:
            self._share_states.close()

    @property
    def shares(self) -> SharePartitions:
        """The share groups' delivery state for the partitions that this broker leads, created on first use."""
        if self._shares is None:
            with importing():
                from klamm.server.shares.share_partitions import SharePartitions

            self._shares = SharePartitions(self)
        return self._shares

    @property
    def has_shares(self) -> bool:
        """Whether `shares` has been created."""
        return self._shares is not None
