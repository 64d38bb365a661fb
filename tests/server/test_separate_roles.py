"""Which node decides when brokers and the controller are separate, and what followers serve."""

import pytest

from compat.harness.fitting import fit
from klamm.kproto import errors
from klamm.kproto.messages.fetch import FetchRequest
from klamm.kproto.messages.incremental_alter_configs import IncrementalAlterConfigsRequest
from klamm.kproto.messages.list_offsets import ListOffsetsRequest
from tests.server.config.quiet_world import run
from tests.sim.machines.cluster import BROKER, CONTROLLER, CONTROLLER_PORT

APART = {1: BROKER, 2: BROKER, 3: CONTROLLER}


@pytest.mark.parametrize(
    ("of_broker", "shape"),
    [({}, (2, 2)), ({"num.partitions": "4"}, (4, 2)), ({"default.replication.factor": "1"}, (2, 1))],
)
def test_an_automatic_topic_has_the_defaults_that_its_broker_sets(of_broker, shape):
    async def scenario(world):
        await world.create_by_name("t")
        partitions = world.image.topics.by_name["t"].partitions
        return len(partitions), len(partitions[0].replicas)

    assert (
        run(scenario, None, APART, {1: of_broker, 3: {"num.partitions": "2", "default.replication.factor": "2"}})
        == shape
    )


def test_only_a_broker_can_cordon_a_directory():
    async def through_controller(world, value):
        configs = [{"name": "cordoned.log.dirs", "config_operation": 0, "value": value}]
        resources = [{"resource_type": 4, "resource_name": "1", "configs": configs}]
        request = fit(IncrementalAlterConfigsRequest, 1, resources=resources)
        return (await world.client.ask(("n3", CONTROLLER_PORT), request, 1)).responses[0].error_code

    async def scenario(world):
        path = world.node().config.log_dirs[0]
        return [
            await through_controller(world, path),
            await world.alter("cordoned.log.dirs", path, resource="1"),
            await through_controller(world, f"{path},/other"),
            await through_controller(world, path),
            await through_controller(world, ""),
        ]

    assert run(scenario, None, APART) == [errors.INVALID_CONFIG, 0, errors.INVALID_CONFIG, 0, 0]


def test_a_follower_serves_the_replica_id_for_debugging():
    async def scenario(world):
        await world.create_topic("t", replicas=2)
        await world.produce("t", b"a", b"b")
        await world.rest(2000)
        follower = 3 - world.image.topics.by_name["t"].partitions[0].leader
        found = []
        for replica_id, leader_epoch in ((-2, -1), (-2, 5), (-1, -1)):
            partitions = [{"partition_index": 0, "timestamp": -1, "current_leader_epoch": leader_epoch}]
            request = fit(
                ListOffsetsRequest, 6, replica_id=replica_id, topics=[{"name": "t", "partitions": partitions}]
            )
            result = (await world.ask(request, 6, follower)).topics[0].partitions[0]
            found.append((result.error_code, result.offset))
        topics = [{"topic": "t", "partitions": [{"partition": 0, "partition_max_bytes": 1000}]}]
        response = await world.ask(fit(FetchRequest, 11, replica_id=-2, max_bytes=1000, topics=topics), 11, follower)
        return found, response.responses[0].partitions[0].high_watermark

    assert run(scenario, None, APART) == (
        [(0, 2), (errors.UNKNOWN_LEADER_EPOCH, -1), (errors.NOT_LEADER_OR_FOLLOWER, -1)],
        2,
    )
