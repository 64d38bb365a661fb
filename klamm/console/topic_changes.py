"""Creates, changes, empties and deletes topics."""

from __future__ import annotations

from collections.abc import Callable, Mapping
from typing import TYPE_CHECKING, Any, Final

from klamm.console.errors import ConsoleError, check, refused
from klamm.kproto import errors
from klamm.kproto.messages.create_partitions import CreatePartitionsRequest
from klamm.kproto.messages.create_topics import CreateTopicsRequest
from klamm.kproto.messages.delete_records import DeleteRecordsRequest
from klamm.kproto.messages.delete_topics import DeleteTopicsRequest
from klamm.kproto.messages.incremental_alter_configs import IncrementalAlterConfigsRequest
from klamm.metadata.image.image import TOPIC_RESOURCE
from klamm.server.config.definitions import TOPIC
from klamm.server.config.describe import describe

if TYPE_CHECKING:
    from klamm.console.cluster import Cluster
    from klamm.console.parameters import Parameters
    from klamm.metadata.image.topics import TopicImage
    from klamm.runtime.steps import Work

Json = dict[str, Any]

_TIMEOUT_MS: Final = 10_000
_RETRY_MS: Final = 20.0
_SET, _DELETE = 0, 1
_POLICY: Final = "cleanup.policy"
_TO_THE_END: Final = -1


class TopicChanges:
    def __init__(self, cluster: Cluster) -> None:
        self._cluster = cluster

    def create(self, parameters: Parameters) -> Work[Json]:
        """Create a topic, and return when it can be used."""
        settings = _settings(parameters)
        name = parameters.text("name")
        partitions, replicas = parameters.number("partitions", -1, -1), parameters.number("replicas", -1, -1)
        yield from self._create(name, partitions, replicas, settings)
        return {"name": name}

    def delete(self, parameters: Parameters) -> Work[Json]:
        topic = self._cluster.topic(parameters.text("name"))
        yield from self._delete(topic)
        return {"name": topic.name}

    def recreate(self, parameters: Parameters) -> Work[Json]:
        """Delete a topic, and create it again with as many partitions and the same settings."""
        topic = self._cluster.topic(parameters.text("name"))
        settings = dict(self._cluster.image.config(TOPIC_RESOURCE, topic.name))
        replicas = max(len(partition.replicas) for partition in topic.partitions.values())
        yield from self._delete(topic)
        yield from self._create(topic.name, len(topic.partitions), replicas, settings)
        return {"name": topic.name}

    def add_partitions(self, parameters: Parameters) -> Work[Json]:
        topic, count = self._cluster.topic(parameters.text("name")), parameters.number("partitions", low=1)
        wanted = CreatePartitionsRequest.CreatePartitionsTopic(name=topic.name, count=count, assignments=None)
        request = CreatePartitionsRequest(topics=[wanted], timeout_ms=_TIMEOUT_MS, validate_only=False)
        (result,) = (yield from self._cluster.ask_controller(request)).results
        check(result.error_code, result.error_message)
        return {"name": topic.name}

    def configure(self, parameters: Parameters) -> Work[Json]:
        """Change settings. A value of null removes the topic's own one."""
        topic = self._cluster.topic(parameters.text("name"))
        yield from self._configure(topic.name, _settings(parameters))
        return {"name": topic.name}

    def empty(self, parameters: Parameters) -> Work[Json]:
        """Delete all records. Kafka refuses this for compacted topics, so they get another policy for a moment."""
        topic = self._cluster.topic(parameters.text("name"))
        layers = self._cluster.broker.settings.layers(self._cluster.image, TOPIC_RESOURCE, topic.name)
        if "delete" in (describe(TOPIC, _POLICY, layers).value or ""):
            yield from self._delete_records(topic, is_changing=False)
            return {"name": topic.name}
        own = self._cluster.image.config(TOPIC_RESOURCE, topic.name).get(_POLICY)
        yield from self._configure(topic.name, {_POLICY: "compact,delete"})
        try:
            yield from self._delete_records(topic, is_changing=True)
        except ConsoleError:
            yield from self._configure(topic.name, {_POLICY: own})
            raise
        yield from self._configure(topic.name, {_POLICY: own})
        return {"name": topic.name}

    # -- steps of them

    def _until(self, is_true: Callable[[], bool], what: str) -> Work[None]:
        clock = self._cluster.broker.clock
        end_ms = clock.monotonic_ms() + _TIMEOUT_MS
        while not is_true():
            if clock.monotonic_ms() >= end_ms:
                raise ConsoleError(504, f"{what} takes longer than {_TIMEOUT_MS // 1000} s")
            yield self._cluster.delay(_RETRY_MS)

    def _create(self, name: str, partitions: int, replicas: int, settings: Mapping[str, str | None]) -> Work[None]:
        topic_class = CreateTopicsRequest.CreatableTopic
        topic = topic_class(
            name=name,
            num_partitions=partitions,
            replication_factor=replicas,
            assignments=[],
            configs=[topic_class.CreatableTopicConfig(name=key, value=value) for key, value in settings.items()],
        )
        request = CreateTopicsRequest(topics=[topic], timeout_ms=_TIMEOUT_MS)
        (result,) = (yield from self._cluster.ask_controller(request)).topics
        check(result.error_code, result.error_message)
        broker = self._cluster.broker

        def is_ready() -> bool:
            image = broker.replicas.image
            return image is not None and name in image.topics.by_name

        yield from self._until(is_ready, f"the creation of {name}")

    def _delete(self, topic: TopicImage) -> Work[None]:
        if not self._cluster.broker.config.bool("delete.topic.enable"):
            raise refused(errors.TOPIC_DELETION_DISABLED)
        wanted = DeleteTopicsRequest.DeleteTopicState(name=None, topic_id=topic.topic_id)
        request = DeleteTopicsRequest(topics=[wanted], timeout_ms=_TIMEOUT_MS)
        (result,) = (yield from self._cluster.ask_controller(request)).responses
        check(result.error_code, result.error_message)
        yield from self._until(lambda: topic.topic_id not in self._cluster.image.topics.by_id, "the deletion")

    def _configure(self, name: str, settings: Mapping[str, str | None]) -> Work[None]:
        resource_class = IncrementalAlterConfigsRequest.AlterConfigsResource
        changes = [
            resource_class.AlterableConfig(name=key, config_operation=_DELETE if value is None else _SET, value=value)
            for key, value in settings.items()
        ]
        resource = resource_class(resource_type=TOPIC_RESOURCE, resource_name=name, configs=changes)
        request = IncrementalAlterConfigsRequest(resources=[resource], validate_only=False)
        (result,) = (yield from self._cluster.ask(self._cluster.broker.node_id, request)).responses
        check(result.error_code, result.error_message)

    def _delete_records(self, topic: TopicImage, *, is_changing: bool) -> Work[None]:
        """`is_changing`: brokers may refuse it until they know the new policy."""
        by_leader: dict[int, list[int]] = {}
        for index, partition in topic.partitions.items():
            by_leader.setdefault(partition.leader, []).append(index)
        topic_class = DeleteRecordsRequest.DeleteRecordsTopic
        clock = self._cluster.broker.clock
        end_ms = clock.monotonic_ms() + _TIMEOUT_MS
        for leader, indexes in by_leader.items():
            while indexes:
                partitions = [
                    topic_class.DeleteRecordsPartition(partition_index=index, offset=_TO_THE_END) for index in indexes
                ]
                wanted = topic_class(name=topic.name, partitions=partitions)
                request = DeleteRecordsRequest(topics=[wanted], timeout_ms=_TIMEOUT_MS)
                response = yield from self._cluster.ask(leader, request)
                results = response.topics[0].partitions
                indexes = [row.partition_index for row in results if row.error_code == errors.POLICY_VIOLATION]
                for row in results:
                    may_retry = row.error_code == errors.POLICY_VIOLATION and is_changing
                    check(0 if may_retry and clock.monotonic_ms() < end_ms else row.error_code)
                if indexes:
                    yield self._cluster.delay(_RETRY_MS)


def _settings(parameters: Parameters) -> dict[str, str | None]:
    settings = parameters.get("settings") or {}
    if not isinstance(settings, dict) or not all(
        value is None or isinstance(value, str) for value in settings.values()
    ):
        raise ConsoleError(400, "settings must be an object with texts as values")
    return settings
