"""Creates, grows and deletes topics. The same few names are used again and again."""

from klamm.metadata.image.image import TOPIC_RESOURCE
from tests.sim.checks.history import Violation
from tests.sim.clients.client import RetriableFailure
from tests.sim.mixed.choices import TOPIC_SETTINGS
from tests.sim.mixed.operations.table import operation, topic_names
from tests.sim.mixed.worker import TIMEOUT_MS, UNKNOWN_TOPIC, request

PARTITIONS_MAX = 3


def missing_topics(world):
    return [name for name in topic_names(world) if name not in world.image.topics.by_name]


def existing_topics(world):
    return [name for name in topic_names(world) if name in world.image.topics.by_name]


@operation("CreateTopics", "create_topic", on=missing_topics, weight=5)
async def create_topic(worker, name):
    choices = worker.world.choices
    settings = choices.topic_settings(worker.draw)
    count = worker.draw.randint(1, 2)
    factor = worker.draw.choice(choices.replication_factors)
    values = {("setting", TOPIC_RESOURCE, name, each): settings.get(each) for each in TOPIC_SETTINGS}
    refusals = ["TOPIC_ALREADY_EXISTS", "INVALID_REPLICATION_FACTOR"]
    worker.note("creates", name, count, "x", factor, settings)
    with worker.model.writing({("topic", name): True, **values}):
        if worker.chance(0.3):
            await worker.control(
                "create_topic",
                topic=name,
                partitions=count,
                replication_factor=factor,
                config=settings,
                refusals=refusals,
            )
            return
        configs = [{"name": key, "value": value} for key, value in settings.items()]
        row = {
            "name": name,
            "num_partitions": count,
            "replication_factor": factor,
            "assignments": [],
            "configs": configs,
        }
        await worker.ask_any(request("CreateTopics", topics=[row], timeout_ms=TIMEOUT_MS), refusals=refusals)


@operation("DeleteTopics", "delete_topic", on=existing_topics, weight=0.3)
async def delete_topic(worker, name):
    with worker.model.writing({("topic", name): None}):
        if worker.chance(0.3):
            await worker.control("delete_topic", topic=name)
        else:
            message = request("DeleteTopics", topics=[{"name": name}], timeout_ms=TIMEOUT_MS)
            await worker.ask_any(message, refusals=UNKNOWN_TOPIC)


@operation("CreatePartitions", "add_partitions", on=existing_topics, weight=0.3)
async def add_partitions(worker, name):
    topic = worker.world.image.topics.by_name[name]
    total = min(len(topic.partitions) + 1, PARTITIONS_MAX)
    refusals = ["INVALID_PARTITIONS", "total must be above", "INVALID_REPLICATION_FACTOR"]
    if worker.chance(0.3):
        await worker.control("add_partitions", topic=name, total=total, refusals=refusals)
    else:
        topics = [{"name": name, "count": total, "assignments": None}]
        message = request("CreatePartitions", topics=topics, timeout_ms=TIMEOUT_MS, validate_only=False)
        await worker.ask_any(message, refusals=refusals)
    worker.model.partition_counts[topic.topic_id] = total


@operation("Metadata", "DescribeTopicPartitions", on=topic_names, is_read=True)
async def describe_topic(worker, name):
    began = worker.model.tick()
    counts = dict(worker.model.partition_counts)
    api = worker.draw.choice(("Metadata", "DescribeTopicPartitions"))
    (topic,) = (await worker.read_metadata(request(api, topics=[{"name": name}]), expected=UNKNOWN_TOPIC)).topics
    worker.model.check(("topic", name), None if topic.error_code else True, began)
    if len(topic.partitions) < counts.get(topic.topic_id, 0):
        raise Violation(f"topic {name} has lost a partition")
    if any(row.offline_replicas for row in topic.partitions):
        raise RetriableFailure(f"topic {name} has offline replicas")


@operation("ListConfigResources", is_read=True)
async def list_topics(worker, _):
    began = worker.model.tick()
    response = await worker.read_metadata(request("ListConfigResources", resource_types=[TOPIC_RESOURCE]))
    listed = {row.resource_name: True for row in response.config_resources}
    for name in topic_names(worker.world):
        worker.model.check(("topic", name), listed.get(name), began)
