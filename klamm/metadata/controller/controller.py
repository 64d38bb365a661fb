"""The active controller's state machine. Its components (`topics`, `brokers`, ...) read the state and return records.

The state is a metadata image that includes all appended batches, even those that are not committed yet. Images are
immutable, so uncommitted changes are undone by simply dropping the image. After each batch, `seal` returns the new
image, which is published once the batch is committed.
"""

from __future__ import annotations

from collections.abc import Callable, Mapping
from functools import cached_property
from typing import TYPE_CHECKING

from klamm.kproto.formats.metadata_records import AbortTransactionRecord, BeginTransactionRecord, EndTransactionRecord
from klamm.kproto.schema import Message
from klamm.metadata.controller.activation import ControllerRegistrations
from klamm.metadata.controller.broker_sessions import Timers
from klamm.metadata.controller.brokers import BrokerControl
from klamm.metadata.controller.config_changes import ConfigRules
from klamm.metadata.controller.configs import ConfigControl
from klamm.metadata.controller.delegation_tokens import TokenControl, TokenSettings
from klamm.metadata.controller.elections import ElectionControl, ElectionSettings
from klamm.metadata.controller.leadership import Leadership
from klamm.metadata.controller.producer_ids import ProducerIdControl
from klamm.metadata.controller.topics import TopicControl, TopicDefaults
from klamm.metadata.image.image import MetadataDelta, MetadataImage
from klamm.runtime.entropy import Entropy
from klamm.system.descriptors import importing
from klamm.tuples import NamedTuple

if TYPE_CHECKING:
    from klamm.metadata.controller.acls import AclControl
    from klamm.metadata.controller.alter_partition import IsrControl
    from klamm.metadata.controller.client_quotas import ClientQuotaControl
    from klamm.metadata.controller.feature_levels import FeatureControl, QuorumVersion
    from klamm.metadata.controller.partition_reassignments import ReassignmentControl
    from klamm.metadata.controller.scram import ScramControl


class ControllerSettings(NamedTuple):
    """The controller's static settings.

    `static_configs` has the node's values of min.insync.replicas and unclean.leader.election.enable. `local_broker_id`
    is the broker in this process if this node is the quorum's only voter, and None otherwise. `replaces_cluster` is
    the setting `klamm.replaces.cluster`.
    """

    node_id: int
    cluster_id: str
    topic_defaults: TopicDefaults
    static_configs: Mapping[str, str]
    session_timeout_ms: float
    local_broker_id: int | None
    elections: ElectionSettings = ElectionSettings()
    static_voters: tuple[int, ...] = ()
    tokens: TokenSettings = TokenSettings()
    replaces_cluster: bool = False
    skips_dead_sessions: bool = False


class Controller:
    """The `StateMachine` for metadata records. `next_offset()` returns the offset of the next appended record."""

    def __init__(
        self,
        settings: ControllerSettings,
        image: MetadataImage,
        rules: ConfigRules,
        next_offset: Callable[[], int],
        entropy: Entropy,
        quorum: QuorumVersion,
    ) -> None:
        self._image = image
        self._delta: MetadataDelta | None = None
        self._is_transaction_open = False
        self.leadership = Leadership(self.state, settings.node_id, settings.static_configs)
        self.brokers = BrokerControl(
            self.state,
            next_offset,
            self.leadership,
            settings.cluster_id,
            settings.local_broker_id,
            settings.session_timeout_ms,
            settings.skips_dead_sessions,
        )
        self.elections = ElectionControl(self.state, self.leadership, settings.elections)
        self.controllers = ControllerRegistrations(self.state, settings.node_id)
        self.configs = ConfigControl(self.state, rules)
        self.topics = TopicControl(
            self.state,
            self.configs,
            rules,
            settings.topic_defaults,
            settings.node_id,
            entropy,
            places_by_name=settings.replaces_cluster,
        )
        self.producer_ids = ProducerIdControl(
            self.state, self.brokers, entropy, starts_at_random=settings.replaces_cluster
        )
        self.tokens = TokenControl(self.state, settings.tokens, entropy)
        self._settings, self._entropy, self._quorum = settings, entropy, quorum

    # Most nodes never need the following parts, so each is imported with its first request.

    @cached_property
    def isr(self) -> IsrControl:
        with importing():
            from klamm.metadata.controller.alter_partition import IsrControl

        return IsrControl(self.state, self.leadership, self.brokers.current_broker)

    @cached_property
    def reassignments(self) -> ReassignmentControl:
        with importing():
            from klamm.metadata.controller.partition_reassignments import ReassignmentControl

        return ReassignmentControl(self.state, self.leadership)

    @cached_property
    def quotas(self) -> ClientQuotaControl:
        with importing():
            from klamm.metadata.controller.client_quotas import ClientQuotaControl

        return ClientQuotaControl(self.state)

    @cached_property
    def scram(self) -> ScramControl:
        with importing():
            from klamm.metadata.controller.scram import ScramControl

        return ScramControl(self.state)

    @cached_property
    def acls(self) -> AclControl:
        with importing():
            from klamm.metadata.controller.acls import AclControl

        return AclControl(self.state, self._entropy)

    @cached_property
    def features(self) -> FeatureControl:
        with importing():
            from klamm.metadata.controller.feature_levels import FeatureControl

        own = self._settings
        return FeatureControl(self.state, own.node_id, own.static_configs, self._quorum, own.static_voters)

    def on_leadership(self) -> Timers:
        """Return the timers that a new active controller starts: broker sessions and periodic elections."""
        return [*self.brokers.on_leadership(), *self.elections.on_leadership()]

    def state(self) -> MetadataImage:
        """Return the latest metadata image, including uncommitted batches."""
        return self._image

    def apply(self, record: Message) -> None:
        """Apply one record of the batch that was just appended."""
        if isinstance(record, BeginTransactionRecord):
            self._is_transaction_open = True
        elif isinstance(record, EndTransactionRecord):
            self._is_transaction_open = False
        elif isinstance(record, AbortTransactionRecord) and self._is_transaction_open:
            self._is_transaction_open = False
            self._delta = None
        if self._delta is None:
            self._delta = MetadataDelta(self._image)
        self._delta.apply(record)

    def seal(self, offset: int, epoch: int) -> tuple[MetadataDelta, MetadataImage] | None:
        """Finish the batch that ends at `offset`, and return its delta and the new image.

        Returns None if nothing has changed or a transaction is open.
        """
        if self._is_transaction_open:
            return None
        delta, self._delta = self._delta, None
        if delta is None:
            return None
        self._image = delta.build(offset, epoch)
        return delta, self._image
