"""Moves leaders and replicas between brokers, and logs between directories."""

from tests.sim.clients.client import RetriableFailure
from tests.sim.machines.cluster import DATA, MORE_DATA
from tests.sim.mixed.model.register import ANY
from tests.sim.mixed.operations.table import all_partitions, brokers, operation
from tests.sim.mixed.worker import TIMEOUT_MS, request


def movable_partitions(world):
    return all_partitions(world) if len(world.cluster.brokers) > 1 else []


def replicas_key(partition):
    return "replicas", partition.topic, partition.index


async def alter_reassignment(worker, partition, replicas):
    topics = [{"name": partition.topic, "partitions": [{"partition_index": partition.index, "replicas": replicas}]}]
    message = request("AlterPartitionReassignments", timeout_ms=TIMEOUT_MS, topics=topics)
    await worker.ask_any(message, refusals=["NO_REASSIGNMENT_IN_PROGRESS", "INVALID_REPLICA_ASSIGNMENT"])


@operation("AlterPartitionReassignments", on=movable_partitions)
async def reassign(worker, partition):
    world = worker.world
    replicas = worker.draw.sample(brokers(world), worker.draw.choice(world.choices.replication_factors))
    worker.note("assigns", partition, "to", replicas)
    with worker.model.writing({replicas_key(partition): (partition.topic_id, replicas)}):
        await alter_reassignment(worker, partition, replicas)


def reassigned_partitions(world):
    states = {each: world.state(each) for each in all_partitions(world)}
    return [each for each, state in states.items() if state.adding_replicas or state.removing_replicas]


@operation("AlterPartitionReassignments", on=reassigned_partitions)
async def cancel_reassignment(worker, partition):
    with worker.model.writing({replicas_key(partition): ANY}):
        await alter_reassignment(worker, partition, None)


@operation("ListPartitionReassignments", is_read=True)
async def list_reassignments(worker, _):
    response = await worker.ask_any(request("ListPartitionReassignments", timeout_ms=TIMEOUT_MS, topics=None))
    if response.topics:
        raise RetriableFailure(f"topic {response.topics[0].name} is being reassigned")
    began = worker.model.tick()
    for partition in all_partitions(worker.world):
        state = worker.world.state(partition)
        key = replicas_key(partition)
        wanted = worker.model.register(key).values(began)
        is_predictable = all(isinstance(each, tuple) and each[0] == partition.topic_id for each in wanted)
        if is_predictable and worker.world.is_calm:
            worker.model.check(key, (partition.topic_id, list(state.replicas)), began)


@operation("ElectLeaders", on=all_partitions)
async def elect_preferred_leader(worker, partition):
    topics = [{"topic": partition.topic, "partitions": [partition.index]}]
    message = request("ElectLeaders", election_type=0, topic_partitions=topics, timeout_ms=TIMEOUT_MS)
    await worker.ask_any(message, refusals=["ELECTION_NOT_NEEDED"])


@operation("move", on=movable_partitions)
async def move_leader(worker, partition, to=None):
    to = to or worker.any_broker()
    worker.note("moves the leader of", partition, "to", to)
    with worker.model.writing({replicas_key(partition): ANY}):
        await worker.control("move", topic=partition.topic, partition=partition.index, to=to)


def movable_logs(world):
    if not world.has_two_disks:
        return []
    return [(each, node_id) for each in all_partitions(world) for node_id in world.state(each).replicas]


@operation("AlterReplicaLogDirs", on=movable_logs, weight=3)
async def move_log(worker, target):
    """Move a replica to a directory. If it is there already, this cancels a running move."""
    partition, node_id = target
    path = worker.draw.choice((DATA, MORE_DATA))
    machine = worker.world.cluster.machines[node_id]
    dirs = [{"path": path, "topics": [{"name": partition.topic, "partitions": [partition.index]}]}]
    worker.note("moves", partition, "on", machine.name, "to", path)
    with worker.model.writing({("directory", node_id, partition.topic, partition.index): (partition.topic_id, path)}):
        await worker.ask(node_id, request("AlterReplicaLogDirs", dirs=dirs))


@operation("DescribeLogDirs", on=brokers, is_read=True)
async def describe_log_dirs(worker, node_id):
    """Check that a broker has exactly its assigned replicas, in the requested directories."""
    world = worker.world
    began = worker.model.tick()
    response = await worker.ask(node_id, request("DescribeLogDirs", topics=None))
    found = [
        ((topic.name, row.partition_index), directory.log_dir)
        for directory in response.results
        for topic in directory.topics
        for row in topic.partitions
    ]
    assigned = [each for each in all_partitions(world) if node_id in world.state(each).replicas]
    if sorted(key for key, _ in found) != sorted(each[:2] for each in assigned):
        raise RetriableFailure(f"n{node_id} has the logs {found}, but is assigned {assigned}")
    if not world.is_calm or node_id in world.storage.damaged:
        return
    for partition in assigned:
        key = "directory", node_id, partition.topic, partition.index
        wanted = worker.model.register(key).values(began)
        is_predictable = all(each is not None and each[0] == partition.topic_id for each in wanted)
        if is_predictable and not worker.model.may_have_changed(replicas_key(partition), since=0):
            worker.model.check(key, (partition.topic_id, dict(found)[partition[:2]]), began)
