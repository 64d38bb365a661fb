"""The controls for topics: `create_topic`, `add_partitions`, `delete_topic` and `delete_records`.

After a reset, connected clients auto-create their topics at once. `create_topic` then takes over such a topic instead
of failing because it exists.
"""

from __future__ import annotations

import contextlib
from collections.abc import Mapping

from klamm.client import configs, offsets, topics
from klamm.client.routing import NoSuchPartition, partitions_of
from klamm.control import results
from klamm.control.call import ControlCall
from klamm.control.catching_up import finders
from klamm.control.catching_up.barrier import catch_up
from klamm.control.errors import BAD_ARGUMENT, CONFLICT, NOT_FOUND, ControlError, NotYet
from klamm.control.names import are_siblings, suggestion
from klamm.control.node_context import NodeContext, per_engine
from klamm.control.seed import UNUSED_TOPIC, NewTopic
from klamm.control.tracking.ledger import forget_topic
from klamm.kproto import errors
from klamm.kproto.errors import KafkaError
from klamm.kproto.request import TopicPartition
from klamm.metadata.controller.topic_names import SCHEMAS_TOPIC
from klamm.runtime.steps import Work
from klamm.server.topic_listing import INTERNAL_TOPICS


class DeletedTopics:
    """The names of the topics that controls have deleted, and that clients may have auto-created since."""

    def __init__(self) -> None:
        self.names: set[str] = set()


class CreatedTopics:
    """The names of the topics that a control or the seed has created since the last reset."""

    def __init__(self) -> None:
        self.names: set[str] = set()

    async def forget(self, call: ControlCall) -> None:
        self.names.clear()


async def create_topic(
    call: ControlCall,
    *,
    topic: str,
    partitions: int,
    replication_factor: int | None,
    config: Mapping[str, str] | None,
) -> results.CreatedTopic:
    call.waits_for("the controller has not created the topic; it needs a majority of the controllers")
    try:
        await create(
            call, NewTopic(topic, partitions, -1 if replication_factor is None else replication_factor, config or {})
        )
    except KafkaError as error:
        if error.code == errors.TOPIC_ALREADY_EXISTS:
            raise
        raise ControlError(BAD_ARGUMENT, f"topic {topic} is refused: {error}") from None
    await call.wait_for_metadata()
    return {"topic": topic, "partitions": partitions}


def partitions_text(count: int) -> str:
    return "1 partition" if count == 1 else f"{count} partitions"


async def add_partitions(call: ControlCall, *, topic: str, total: int) -> results.CreatedTopic:
    await catch_up(call)
    await call.retry(lambda: call.run_on_any_broker(check_not_internal, topic))
    if (count := len(await call.retry(lambda: call.run_on_any_broker(existing_partitions, topic)))) >= total:
        has = f"topic {topic} has {partitions_text(count)}"
        raise ControlError(BAD_ARGUMENT, f"{has}, so total must be above {count}: it is the count afterwards")
    await call.retry(lambda: call.run_on_any_broker(_add_partitions, topic, total))
    await call.wait_for_metadata()
    return {"topic": topic, "partitions": total}


async def delete_topic(call: ControlCall, *, topic: str) -> results.DeletedTopic:
    await catch_up(call)
    await call.retry(lambda: call.run_on_any_broker(check_not_internal, topic))
    await call.retry(lambda: call.run_on_any_broker(existing_partitions, topic))
    call.cluster.singleton(DeletedTopics).names.add(topic)
    call.cluster.singleton(CreatedTopics).names.discard(topic)
    await call.retry(lambda: call.run_on_any_broker(_delete, topic))
    await call.wait_for_metadata()
    forget_topic(call.cluster, topic)
    return {"topic": topic}


async def delete_records(
    call: ControlCall, *, topic: str, partition: int | None, before: int | None
) -> results.LogStarts:
    await catch_up(call, finders.of_topic(topic, partition))
    await call.retry(lambda: call.run_on_any_broker(check_not_internal, topic))
    starts = await call.retry(lambda: call.run_on_any_broker(_delete_records, topic, partition, before))
    forget_topic(call.cluster, topic)
    return {
        "topic": topic,
        "partitions": [{"partition": index, "offset": offset} for (_, index), offset in sorted(starts.items())],
    }


async def create(call: ControlCall, new: NewTopic) -> None:
    """Create a topic, or take over an empty one that a client has auto-created after a reset.

    Raises KafkaError, for example TOPIC_ALREADY_EXISTS for any other existing topic.
    """

    async def attempt() -> None:
        try:
            await call.run_on_any_broker(request_creation, new)
        except KafkaError as error:
            if error.code != errors.TOPIC_ALREADY_EXISTS or new.name not in call.cluster.singleton(DeletedTopics).names:
                raise
            await call.wait_for_metadata()
            if not any(await call.run_on_brokers(is_automatic, new.name)) or not await call.run_on_any_broker(
                _replace, new
            ):
                raise

    await call.retry(attempt)
    call.cluster.singleton(DeletedTopics).names.discard(new.name)
    call.cluster.singleton(CreatedTopics).names.add(new.name)
    call.cluster.on_reset["created topics"] = call.cluster.singleton(CreatedTopics).forget


# -- inside a broker --


def existing_partitions(context: NodeContext, topic: str, index: int | None = None) -> Work[list[TopicPartition]]:
    """Return a topic's partitions, or only partition `index`. Raises ControlError if there is no such partition."""
    try:
        return (yield from context.run(partitions_of([topic], () if index is None else [index])))
    except NoSuchPartition as error:
        names = [each.name for each in (yield from context.run(topics.list_topics()))]
        candidates = [name for name in names if not are_siblings(name, topic)]
        raise ControlError(
            NOT_FOUND, error.message + ("" if topic in names else suggestion(topic, candidates))
        ) from None


def _add_partitions(context: NodeContext, topic: str, total: int) -> Work[None]:
    return context.run(topics.add_partitions(topic, total))


def check_not_internal(context: NodeContext, topic: str) -> None:
    """Raise ControlError if a topic belongs to the coordinators or to the cluster's Schema Registry."""
    if topic in INTERNAL_TOPICS or (topic == SCHEMAS_TOPIC and "registry" in context.services):
        way_out = "use seek to set offsets, and reset to delete groups and schemas"
        raise ControlError(CONFLICT, f"topic {topic} holds the cluster's own state, so it cannot be changed: {way_out}")


def _delete(context: NodeContext, topic: str) -> Work[None]:
    return context.run(topics.delete_topics([topic], if_exists=True))


def _delete_records(
    context: NodeContext, topic: str, index: int | None, before: int | None
) -> Work[dict[TopicPartition, int]]:
    partitions = yield from existing_partitions(context, topic, index)
    ends = {
        key: end.offset
        for key, end in (yield from context.run(offsets.list_offsets(partitions, offsets.LATEST))).items()
    }
    for (_, short), end in sorted(ends.items()):
        if before is not None and before > end:
            raise ControlError(BAD_ARGUMENT, f"{topic}-{short} ends at offset {end}, so before cannot be {before}")
    return (
        yield from context.run(topics.truncate(topic, ends if before is None else dict.fromkeys(partitions, before)))
    )


def request_creation(context: NodeContext, new: NewTopic, validate_only: bool = False) -> Work[tuple[int, int]]:
    name, count, factor, config = new
    creation = topics.create_topic(
        name, partitions=count, replication_factor=factor, config=config.items(), validate_only=validate_only
    )
    return context.run(creation)


@per_engine(lambda engine: engine.is_automatic)
def is_automatic(context: NodeContext, name: str) -> Work[bool]:
    yield
    broker = context.broker
    if name not in broker.metadata.image.topics.by_name or name in broker.topics.creating:
        raise NotYet(f"clients are creating the topic {name}")
    return name in broker.topics.automatic


def _replace(context: NodeContext, new: NewTopic) -> Work[bool]:
    """Change an auto-created topic to match `new`. Return False if it already has records.

    The topic is altered instead of recreated where possible, because clients already know its topic id.
    """
    (topic,) = yield from context.run(topics.list_topics([new.name]))
    known = topic.partitions
    ends = yield from context.run(offsets.list_offsets([(new.name, row.index) for row in known], offsets.LATEST))
    if any(end.offset for end in ends.values()):
        return False
    count, factor = yield from request_creation(context, new._replace(name=UNUSED_TOPIC), validate_only=True)
    if count < len(known) or factor != len(known[0].replicas):
        yield from context.run(topics.delete_topics([new.name], if_exists=True))
        raise NotYet(f"clients keep creating the topic {new.name}")
    yield from context.run(topics.add_config([topic]))
    if changes := {**dict.fromkeys(topic.config or ()), **new.config}:  # it may have an application's earlier settings
        yield from context.run(configs.alter_configs(configs.TOPIC, new.name, list(changes.items())))
    if count > len(known):
        yield from context.run(topics.add_partitions(new.name, count))
    return True


@per_engine(lambda engine: engine.may_grow)
def may_grow(context: NodeContext, own_nodes: list[int]) -> Work[bool]:
    """Return whether more brokers may still be starting.

    That is assumed if the quorum has voters that are not in `own_nodes`, and so were started elsewhere.
    """
    yield
    return not set(context.broker.metadata.log.raft.history.voters.ids) <= set(own_nodes)


def automatic_topics(context: NodeContext, names: list[str]) -> Work[list[str]]:
    """Return the topics in `names` that this broker has created automatically."""
    automatic = []
    for name in names:
        with contextlib.suppress(NotYet, KafkaError):  # this broker does not know the topic yet
            if (yield from is_automatic(context, name)):
                automatic.append(name)
    return automatic
