"""Auto-creates internal topics, and topics that clients ask for by name."""

from __future__ import annotations

import logging
from collections.abc import Mapping, Sequence
from typing import TYPE_CHECKING, Final, TypeAlias

from klamm.kproto import errors
from klamm.kproto.messages.create_topics import CreateTopicsRequest, CreateTopicsResponse
from klamm.metadata.controller.topic_names import SCHEMAS_TOPIC
from klamm.runtime.reply import Reply
from klamm.server.network.controller_wait import ControllerWait
from klamm.server.topic_listing import INTERNAL_TOPICS

if TYPE_CHECKING:
    from klamm.kproto.schema import Message
    from klamm.metadata.image.image import MetadataDelta, MetadataImage
    from klamm.metadata.node_metadata import MetadataNode
    from klamm.runtime.steps import Work
    from klamm.server.config.broker_config import BrokerConfig
    from klamm.server.network.controller_channel import ControllerChannel

log = logging.getLogger(__name__)

Creatable = CreateTopicsRequest.CreatableTopic
Definition: TypeAlias = tuple[int, int, Mapping[str, str | None]]
"""A topic's partition count, replication factor and settings."""

_INTERNAL: Final = {
    "__consumer_offsets": ("offsets.topic.num.partitions", "offsets.topic.replication.factor"),
    "__transaction_state": ("transaction.state.log.num.partitions", "transaction.state.log.replication.factor"),
    "__share_group_state": (
        "share.coordinator.state.topic.num.partitions",
        "share.coordinator.state.topic.replication.factor",
    ),
}

_REPLICAS: Final = "default.replication.factor"
_DELETED_MAX: Final = 10000
"""The maximum number of deleted topic names to remember."""
TOPICS_PER_STEP: Final = 64


class TopicCreation:
    """Auto-creates topics with the broker's defaults, and internal topics with their dedicated settings."""

    def __init__(self, config: BrokerConfig, metadata: MetadataNode, controller: ControllerChannel) -> None:
        self._config = config
        self._controller = controller
        self._metadata = metadata
        self._wait = ControllerWait(controller)
        self.creating: set[str] = set()
        """The names of topics whose creation request is in flight."""
        self._deleted: dict[str, None] = {}
        """The names of deleted topics that no client has asked for since their deletion, oldest first."""
        self.automatic: set[str] = set()
        """The names of existing topics that this broker auto-created."""
        self.known_counts: dict[str, int] = {}
        """The partition counts of the topics that a cluster reset has deleted while consumers were connected.

        If such a topic is auto-created again, it gets its earlier partition count.
        """
        self.definitions: Mapping[str, Definition] = {}
        """The topics that clients had created before a cluster reset. They are auto-created like that again."""
        self.auto_create = config.bool("auto.create.topics.enable")
        metadata.add_publisher(self._publish)

    def create(self, names: Sequence[str], *, waits: bool = True) -> Work[MetadataImage]:
        """Ask the controller to create topics, and return the metadata image from which to build the response.

        If `waits` is true, the result is the first image that has the topics, or the current image after a short
        timeout. If `waits` is false, the result is the image from before the creation, as in Kafka.

        The first response after a topic's deletion also uses the image from before the creation, because the client may
        be checking that the deletion is complete. This does not apply to topics that a cluster reset has deleted
        (`known_counts`).
        """
        before = self._metadata.image
        deleted = [name for name in names if name in self._deleted and name not in self.known_counts]
        for name in deleted:
            del self._deleted[name]
        requested = [name for name in names if name not in self.creating]
        if requested:
            topics = []
            for number, name in enumerate(requested, 1):
                topics.append(self._creatable(name))
                if number % TOPICS_PER_STEP == 0:
                    yield
            self.creating.update(requested)
            self.automatic.update(requested)
            request = CreateTopicsRequest(topics=topics, timeout_ms=30000)
            self._controller.send(request).then(lambda result: self._created(requested, result))
        if deleted or not waits:
            return before
        exists = self._metadata.image.topics.by_name
        missing = [name for name in names if name in self.creating and name not in exists]
        image = self._wait.respond(missing, lambda: self._metadata.image)
        return (yield image) if isinstance(image, Reply) else image

    def forget_deletions(self) -> None:
        """Treat the deleted topics like topics that have never existed."""
        self._deleted.clear()

    def _created(self, names: Sequence[str], result: Message | Exception) -> None:
        self.creating.difference_update(names)
        self._wait.set_available(not isinstance(result, Exception))
        if isinstance(result, Exception):
            self.automatic.difference_update(name for name in names if name not in self._metadata.image.topics.by_name)
            log.warning("no response to the creation of %s: %s", _first_names(names), result)
            return
        assert isinstance(result, CreateTopicsResponse)
        refused: dict[str, int] = {}
        reasons: dict[int, str] = {}
        for topic in result.topics:
            if topic.error_code not in (errors.NONE, errors.TOPIC_ALREADY_EXISTS):
                refused[topic.name] = topic.error_code
                reasons.setdefault(topic.error_code, topic.error_message or errors.info(topic.error_code).message)
        for code, reason in reasons.items():
            affected = [name for name, topic_code in refused.items() if topic_code == code]
            log.warning("cannot create topic %s: %s: %s", _first_names(affected), errors.name_of(code), reason)
        # A topic exists already if a client asks a broker that has not heard of its creation yet.
        self.automatic.difference_update(topic.name for topic in result.topics if topic.error_code)
        self._wait.settle(refused.__contains__)

    def _publish(self, delta: MetadataDelta, image: MetadataImage) -> None:
        if delta.topics is None:
            return
        exists = image.topics.by_name
        for topic in delta.topics.deleted_topics.values():
            self.automatic.discard(topic.name)
            if topic.name not in exists:
                self._deleted.pop(topic.name, None)
                self._deleted[topic.name] = None
                if len(self._deleted) > _DELETED_MAX:
                    del self._deleted[next(iter(self._deleted))]
        self._wait.settle(exists.__contains__)

    def _creatable(self, name: str) -> Creatable:
        if name == SCHEMAS_TOPIC:
            count = self._config.int("offsets.topic.replication.factor")
            return schemas_topic(count if count <= len(self._metadata.image.cluster.brokers) else self._own(_REPLICAS))
        if name not in INTERNAL_TOPICS:
            usual: Definition = self._own("num.partitions"), self._own(_REPLICAS), {}
            count, factor, config = self.definitions.get(name, usual)
            count = self.known_counts.get(name) or count
            rows = [Creatable.CreatableTopicConfig(name=key, value=value) for key, value in config.items()]
            return Creatable(name=name, num_partitions=count, replication_factor=factor, assignments=[], configs=rows)
        partitions, replicas = _INTERNAL[name]
        return Creatable(
            name=name,
            num_partitions=self._config.int(partitions),
            replication_factor=self._config.int(replicas),
            assignments=[],
            configs=[
                Creatable.CreatableTopicConfig(name=key, value=value) for key, value in self.internal_configs(name)
            ],
        )

    def _own(self, name: str) -> int:
        """Return the value of the setting `name`, such as num.partitions, if this broker sets it explicitly.

        Otherwise return -1, which makes the controller use its own default.
        """
        return self._config.int(name) if self._config.is_set(name) else -1

    def internal_configs(self, name: str) -> list[tuple[str, str]]:
        """Return the configs that Kafka's coordinators use for their internal topics."""
        config = self._config
        if name == "__consumer_offsets":
            return [
                ("cleanup.policy", "compact"),
                ("compression.type", "producer"),
                ("segment.bytes", str(config.int("offsets.topic.segment.bytes"))),
            ]
        if name == "__transaction_state":
            return [
                ("cleanup.policy", "compact"),
                ("compression.type", "uncompressed"),
                ("min.insync.replicas", str(config.int("transaction.state.log.min.isr"))),
                ("segment.bytes", str(config.int("transaction.state.log.segment.bytes"))),
                ("unclean.leader.election.enable", "false"),
            ]
        return [
            ("cleanup.policy", "delete"),
            ("compression.type", "producer"),
            ("min.insync.replicas", str(config.int("share.coordinator.state.topic.min.isr"))),
            ("retention.ms", "-1"),
            ("segment.bytes", str(config.int("share.coordinator.state.topic.segment.bytes"))),
        ]


def schemas_topic(replication_factor: int) -> Creatable:
    """Return the definition of the Schema Registry's topic for a CreateTopics request.

    The topic is compacted even if a client auto-creates it, because retention would otherwise delete schemas.
    """
    return Creatable(
        name=SCHEMAS_TOPIC,
        num_partitions=1,
        replication_factor=replication_factor,
        assignments=[],
        configs=[Creatable.CreatableTopicConfig(name="cleanup.policy", value="compact")],
    )


def _first_names(names: Sequence[str]) -> str:
    """Format up to 10 names for a log line, since a request may have thousands."""
    more = len(names) - 10
    return ", ".join(names[:10]) + (f" and {more} more" if more > 0 else "")
