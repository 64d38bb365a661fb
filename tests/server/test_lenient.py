"""What `klamm.lenient` relaxes, and that without it klamm behaves as Kafka does."""

import pytest

from compat.harness.fitting import fit
from klamm.kproto import errors
from klamm.kproto.messages.alter_client_quotas import AlterClientQuotasRequest
from klamm.kproto.messages.delete_records import DeleteRecordsRequest
from klamm.kproto.messages.fetch import FetchRequest
from klamm.kproto.messages.find_coordinator import FindCoordinatorRequest
from klamm.kproto.messages.init_producer_id import InitProducerIdRequest
from klamm.kproto.messages.list_offsets import ListOffsetsRequest
from klamm.kproto.messages.metadata import MetadataRequest
from klamm.kproto.records import batches
from klamm.server.config.broker_config import BrokerConfig
from tests.server.config.quiet_world import run


def both(scenario):
    """Return the results without and with `klamm.lenient`."""
    return [
        run(scenario, {"offsets.topic.replication.factor": "1", "klamm.lenient": text}) for text in ("false", "true")
    ]


async def fetch(world, offset=0, max_bytes=1 << 20):
    partition = {"partition": 0, "fetch_offset": offset, "partition_max_bytes": max_bytes}
    request = fit(FetchRequest, 11, max_bytes=1 << 20, topics=[{"topic": "t", "partitions": [partition]}])
    response = await world.ask(request, 11)
    return bytes(response.responses[0].partitions[0].records), response.throttle_time_ms


@pytest.mark.parametrize(("profile", "is_lenient"), [("test", True), ("kafka", False)])
def test_only_the_test_profile_has_it(profile, is_lenient):
    assert BrokerConfig.load(profile=profile).bool("klamm.lenient") is is_lenient


@pytest.mark.settings("klamm.lenient")
def test_first_requests():
    async def codes(world):
        topics = await world.ask(fit(MetadataRequest, 12, topics=[{"name": "t"}], allow_auto_topic_creation=True), 12)
        coordinator = await world.ask(FindCoordinatorRequest(key="g"), 3)
        producer = await world.ask(InitProducerIdRequest(transactional_id=None, transaction_timeout_ms=1), 4)
        return [topics.topics[0].error_code, coordinator.error_code, producer.error_code]

    async def scenario(world):
        first = await codes(world)
        await world.rest(1000)
        return first, await codes(world)

    retried = [errors.UNKNOWN_TOPIC_OR_PARTITION, errors.COORDINATOR_NOT_AVAILABLE, errors.COORDINATOR_LOAD_IN_PROGRESS]
    assert both(scenario) == [(retried, [0, 0, 0]), ([0, 0, 0], [0, 0, 0])]


def test_the_brokers_that_the_last_broker_lists_while_it_shuts_down():
    async def scenario(world):
        await world.node(1).leave()
        return [broker.node_id for broker in (await world.ask(fit(MetadataRequest, 12, topics=[]), 12)).brokers]

    assert both(scenario) == [[], [1]]


def test_the_end_of_a_fetch():
    async def scenario(world):
        await world.create_topic("t")
        await world.produce("t", *[b"x" * 30] * 3)
        return [len((await fetch(world, max_bytes=limit))[0]) for limit in (50, 150, 500)]

    assert both(scenario) == [[99, 150, 297], [99, 99, 297]]


def test_a_time_whose_records_are_deleted():
    async def scenario(world):
        await world.create_topic("t", segment_ms="100000")
        wanted_ms = world.node().clock.time_ms() + 5000
        await world.produce("t", b"deleted", later_ms=10_000)
        await world.produce("t", b"too early")
        await world.produce("t", b"in the next segment", later_ms=200_000)
        partitions = [{"partition_index": 0, "offset": 1}]
        await world.ask(
            fit(DeleteRecordsRequest, 2, topics=[{"name": "t", "partitions": partitions}], timeout_ms=1000), 2
        )
        partitions = [{"partition_index": 0, "timestamp": wanted_ms}]
        response = await world.ask(
            fit(ListOffsetsRequest, 6, replica_id=-1, topics=[{"name": "t", "partitions": partitions}]), 6
        )
        return response.topics[0].partitions[0].offset

    assert both(scenario) == [-1, -1]


def with_quota(*sizes):
    """Return a scenario that collects the offsets that a consumer limited to 1000 bytes a second gets in a minute."""

    async def scenario(world):
        await world.create_topic("t")
        await world.produce("t", *[b"x" * size for size in sizes])
        entity, quota = (
            {"entity_type": "client-id", "entity_name": None},
            {"key": "consumer_byte_rate", "value": 1000.0},
        )
        await world.ask(fit(AlterClientQuotasRequest, 1, entries=[{"entity": [entity], "ops": [quota]}]), 1)
        offsets, end_ms = [], world.now_ms + 60_000
        while world.now_ms < end_ms:
            data, throttle_ms = await fetch(world, len(offsets))
            offsets += [batch.base_offset for batch in batches(data)]
            await world.rest(max(throttle_ms, 500))
        return offsets

    return scenario


def test_a_batch_that_is_larger_than_the_quota_of_ten_seconds():
    assert both(with_quota(100, 20_000)) == [[0], [0]]


def test_small_batches_pass_a_quota_however_many_wait():
    assert both(with_quota(*[2000] * 15)) == [list(range(15))] * 2
