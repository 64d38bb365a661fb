"""Kafka time can stand still or jump while a cluster keeps running in real time, which here is simulated."""

from __future__ import annotations

from klamm.kproto import errors
from klamm.kproto.messages.add_partitions_to_txn import AddPartitionsToTxnRequest, AddPartitionsToTxnTopic
from klamm.kproto.messages.consumer_group_describe import ConsumerGroupDescribeRequest
from klamm.kproto.messages.consumer_group_heartbeat import ConsumerGroupHeartbeatRequest
from klamm.kproto.messages.describe_transactions import DescribeTransactionsRequest
from klamm.kproto.messages.fetch import FetchRequest
from klamm.kproto.messages.find_coordinator import FindCoordinatorRequest
from klamm.kproto.messages.init_producer_id import InitProducerIdRequest
from tests.clock import ManualClock
from tests.server.config.quiet_world import HOUR_MS, run
from tests.sim.machines.cluster import COMBINED

THREE = dict.fromkeys((1, 2, 3), COMBINED)


async def coordinator(world, key, key_type):
    request = FindCoordinatorRequest(key=key, key_type=key_type)
    while (response := await world.ask(request, 3)).error_code:
        await world.rest(50)
    return response.node_id


async def accepted(world, request, version, node_id):
    while (response := await world.ask(request, version, node_id)).error_code:
        assert errors.info(response.error_code).retriable, response
        await world.rest(50)
    return response


async def join_group(world):
    """Join a group, and return a function that reports its number of members."""
    node_id = await coordinator(world, "g", 0)
    join = ConsumerGroupHeartbeatRequest(
        group_id="g",
        member_id="m",
        member_epoch=0,
        rebalance_timeout_ms=HOUR_MS,
        subscribed_topic_names=["t"],
        topic_partitions=[],
    )
    await accepted(world, join, 1, node_id)
    describe = ConsumerGroupDescribeRequest(group_ids=["g"], include_authorized_operations=False)

    async def members():
        return len((await world.ask(describe, 0, node_id)).groups[0].members)

    return members


async def begin_transaction(world):
    """Begin a transaction, and return a function that reports its state."""
    node_id = await coordinator(world, "x", 1)
    init = InitProducerIdRequest(transactional_id="x", transaction_timeout_ms=5000)
    producer = await accepted(world, init, 4, node_id)
    add = AddPartitionsToTxnRequest(
        v3_and_below_transactional_id="x",
        v3_and_below_producer_id=producer.producer_id,
        v3_and_below_producer_epoch=producer.producer_epoch,
        v3_and_below_topics=[AddPartitionsToTxnTopic(name="other", partitions=[0])],
    )
    await world.ask(add, 3, node_id)

    async def state():
        response = await world.ask(DescribeTransactionsRequest(transactional_ids=["x"]), 0, node_id)
        return response.transaction_states[0].transaction_state

    return state


def test_a_long_poll_ends_while_kafkas_time_stands_still():
    async def scenario(world):
        await world.create_topic("t")
        partition = FetchRequest.FetchTopic.FetchPartition(partition=0, fetch_offset=0, partition_max_bytes=1000)
        topic = FetchRequest.FetchTopic(topic="t", partitions=[partition])
        await world.rest(100)
        begin_ms = world.now_ms
        response = await world.ask(FetchRequest(max_wait_ms=500, min_bytes=1, topics=[topic]), 4)
        return response.responses[0].partitions[0].error_code, round(world.now_ms - begin_ms, -1)

    assert run(scenario, kafka_clock=ManualClock()) == (errors.NONE, 500)


def test_state_ages_in_kafkas_time_and_nodes_live_in_real_time():
    clock = ManualClock()

    async def scenario(world):
        nodes = [world.node(node_id) for node_id in THREE]

        def cluster():
            brokers = world.image.cluster.brokers.values()
            return (
                [node.metadata.log.raft.epoch for node in nodes],
                [(broker.broker_epoch, broker.fenced) for broker in brokers],
                world.image.topics.by_name["t"].partitions[0],
            )

        async def state():
            starts = [world.log("t", node_id=node_id).log_start_offset for node_id in THREE]
            return await members(), await transaction(), starts

        await world.create_topic("t", replicas=3, retention_ms="5000")
        await world.create_topic("other")
        await world.rest(100)
        assert await world.produce("t", b"a", b"b", later_ms=clock.time_ms() - nodes[0].clock.time_ms()) == errors.NONE
        members, transaction = await join_group(world), await begin_transaction(world)
        before = cluster()

        await world.rest(15_000)  # longer than the session, the transaction and the retention
        clock.advance(2000)  # shorter, but all checks run
        await world.rest(1000)
        assert await state() == (1, "Ongoing", [0, 0, 0])

        clock.now_ms += HOUR_MS
        assert not any(node.runtime.idle() for node in nodes)
        clock.advance(0)
        await world.until(lambda: all(node.runtime.idle() for node in nodes), 1000)
        await world.rest(3000)  # for the markers, and for a fence or an election if there were one
        assert await state() == (0, "CompleteAbort", [2, 2, 2])
        assert cluster() == before and not any(is_fenced for _, is_fenced in before[1])

    settings = {
        "group.consumer.session.timeout.ms": "6000",
        "group.consumer.min.session.timeout.ms": "6000",
        "log.retention.check.interval.ms": "1000",
        "transaction.abort.timed.out.transaction.cleanup.interval.ms": "1000",
        "broker.session.timeout.ms": "2000",
    }
    run(scenario, settings, THREE, kafka_clock=clock)
