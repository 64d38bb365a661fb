"""Changes which nodes run and which belong to the cluster, and the cluster's feature levels."""

from klamm.server.topic_listing import INTERNAL_TOPICS
from tests.sim.checks.history import Violation
from tests.sim.clients.client import RetriableFailure
from tests.sim.machines.cluster import CLUSTER_ID, CONTROLLER_PORT
from tests.sim.mixed.operations.table import brokers, operation
from tests.sim.mixed.worker import TIMEOUT_MS, request

_UPGRADE, _DOWNGRADE = 1, 2
_TRANSACTION_VERSION = "transaction.version"
_START_S = 20


def stoppable_nodes(world):
    return [] if world.faults.is_losing_data else list(world.cluster.machines)


@operation("node", on=stoppable_nodes, weight=0.2)
async def restart_node(worker, node_id):
    with worker.world.faults.ending_nodes():
        await worker.control("node", id=node_id, do=worker.draw.choice(("kill", "stop")))
        await worker.client.rest(500)
        await worker.control("node", id=node_id, do="start", timeout=_START_S, refusals=["already running"])


@operation("node", on=stoppable_nodes, weight=0.1)
async def relocate_node(worker, node_id):
    with worker.world.faults.ending_nodes():
        await worker.control("node", id=node_id, do="relocate", timeout=_START_S, refusals=["only a controller"])


@operation("node", "recover", on=stoppable_nodes, weight=0.5)
async def disturb_node(worker, node_id):
    """Pause or isolate a node for a while. After a failover, the newest metadata must show it as fenced."""
    world = worker.world
    do, undo = worker.draw.choice((("pause", "resume"), ("isolate", "rejoin")))
    refusals = ["no other nodes to lose", " it first", f"node {node_id} is not paused", ": use re", "is not isolated"]
    worker.note(do, node_id)
    fencings = world.fencings[node_id] if node_id in world.image.cluster.unfenced else None
    with world.faults.ending_nodes():
        state = await worker.control("node", id=node_id, do=do, failover=worker.chance(0.7), refusals=refusals)
        if state["has_failed_over"] and world.fencings[node_id] == fencings:
            raise Violation(f"{do} has returned, but broker {node_id} was never fenced")
        await worker.client.rest(worker.draw.choice((10, 700, 4000)))
        if worker.chance(0.3):
            await worker.control("recover", timeout=_START_S)
        else:
            await worker.control("node", id=node_id, do=undo, timeout=_START_S, refusals=refusals)


@operation("outage", "end_outage", on=lambda world: stoppable_nodes(world)[:1], weight=0.05)
async def outage(worker, _):
    with worker.world.faults.ending_nodes():
        await worker.control("outage")
        await worker.control("end_outage", timeout=_START_S, refusals=["already running"])


def stopped_brokers(world):
    # A broker refuses to start if the metadata has neither it nor any topic, because that looks like lost metadata.
    has_lasting_topic = any(name in INTERNAL_TOPICS for name in world.image.topics.by_name)
    if world.faults.is_losing_data or not has_lasting_topic:
        return []
    return [machine.node_id for machine in world.cluster.brokers if not machine.is_running]


@operation("UnregisterBroker", on=stopped_brokers, weight=0.5)
async def unregister_broker(worker, node_id):
    worker.world.unregistered.add(node_id)
    await worker.ask_any(request("UnregisterBroker", broker_id=node_id), refusals=["BROKER_ID_NOT_REGISTERED"])


def controllers(world):
    return [machine.node_id for machine in world.cluster.controllers]


@operation("UnregisterController", on=controllers, weight=0.5)
async def unregister_controller(worker, node_id):
    message = request("UnregisterController", controller_id=node_id)
    await worker.ask_any(message, refusals=["INVALID_REQUEST", "CONTROLLER_ID_NOT_REGISTERED"])


def dynamic_voters(world):
    return controllers(world) if world.choices.has_dynamic_voters else []


@operation("AddRaftVoter", "RemoveRaftVoter", on=dynamic_voters)
async def change_voter(worker, node_id):
    """Remove a voter, add one, or do both. An addition can succeed only after a removal."""
    if worker.chance(0.5):
        await _change_voter(worker, node_id, is_removal=True)
        await worker.client.rest(500)
    if worker.chance(0.8):
        await _change_voter(worker, node_id, is_removal=False)


async def _change_voter(worker, node_id, *, is_removal):
    machine = worker.world.cluster.machines[node_id]
    voter = {"cluster_id": CLUSTER_ID, "voter_id": node_id, "voter_directory_id": machine.directory_id}
    if is_removal:
        message = request("RemoveRaftVoter", **voter)
    else:
        listeners = [{"name": "CONTROLLER", "host": machine.name, "port": CONTROLLER_PORT}]
        message = request("AddRaftVoter", timeout_ms=1000, listeners=listeners, **voter)
    with worker.model.writing({("removed voter", node_id): True if is_removal else None}):
        await worker.ask_any(message, refusals=["DUPLICATE_VOTER", "VOTER_NOT_FOUND", "INVALID_REQUEST"])


@operation("DescribeQuorum", is_read=True)
async def describe_quorum(worker, _):
    began = worker.model.tick()
    topics = [{"topic_name": "__cluster_metadata", "partitions": [{"partition_index": 0}]}]
    quorum = (await worker.ask_any(request("DescribeQuorum", topics=topics))).topics[0].partitions[0]
    voters = {row.replica_id for row in quorum.current_voters}
    if quorum.leader_epoch >= worker.world.image.epoch:
        for node_id in controllers(worker.world):
            worker.model.check(("removed voter", node_id), None if node_id in voters else True, began)


@operation("DescribeCluster", is_read=True)
async def describe_cluster(worker, _):
    response = await worker.read_metadata(request("DescribeCluster", include_cluster_authorized_operations=False))
    if missing := set(brokers(worker.world)) - {row.broker_id for row in response.brokers}:
        raise RetriableFailure(f"the cluster lacks broker {min(missing)}")


@operation("UpdateFeatures", weight=0.5)
async def change_transaction_version(worker, _):
    level = worker.draw.choice((1, 2))
    kind = _UPGRADE if level == 2 else _DOWNGRADE
    update = {"feature": _TRANSACTION_VERSION, "max_version_level": level, "upgrade_type": kind}
    refusals = ["INVALID_UPDATE_VERSION"]  # while a controller is not registered
    worker.note("sets", update)
    with worker.model.writing({("lowered feature",): None if level == 2 else level}):
        await worker.ask_any(
            request("UpdateFeatures", timeout_ms=TIMEOUT_MS, feature_updates=[update]), refusals=refusals
        )


@operation("ApiVersions", is_read=True)
async def describe_features(worker, _):
    began = worker.model.tick()
    message = request("ApiVersions", 3, client_software_name="simulation", client_software_version="1")
    levels = {row.name: row.max_version_level for row in (await worker.read_metadata(message)).finalized_features}
    level = levels[_TRANSACTION_VERSION]
    worker.model.check(("lowered feature",), None if level == 2 else level, began)
