"""Work that is still under way when a role moves or a group is recreated must not spoil the new state."""

import asyncio
import copy
from functools import partial
from unittest import mock

import pytest

from klamm.kproto import records
from klamm.kproto.uuids import uuid_text
from klamm.server.broker_lifecycle import BrokerLifecycle
from klamm.server.shares.state_client import ShareStateClient
from tests.deferred_io import DeferredIo
from tests.sim.faults.restarts import until
from tests.sim.mixed.operations.offsets import GROUP_ERRORS
from tests.sim.mixed.worker import OFFSETS, request
from tests.sim.test_combinations_sim import Scenario


def ask(world, api, **fields):
    return world.judge.ask_coordinator(OFFSETS, "g", request(api, **fields))


def coordinator_and_another(world):
    leader = world.state(world.partition(OFFSETS)).leader
    return leader, min({2, 3, 4} - {leader})


async def set_start(world, offset):
    topics = [{"topic_name": "t", "partitions": [{"partition_index": 0, "start_offset": offset}]}]
    await world.insist(world.judge, partial(ask, world, "AlterShareGroupOffsets", group_id="g", topics=topics))


async def start_after_all_retries(world):
    await asyncio.sleep(30)  # in simulated time
    groups = [{"group_id": "g", "topics": [{"topic_name": "t", "partitions": [0]}]}]
    response = await ask(world, "DescribeShareGroupOffsets", groups=groups)
    return response.groups[0].topics[0].partitions[0].start_offset


async def leave_for_a_late_retry(call):
    """Fail a call's requests to the share coordinator, until the backoff is about ten seconds."""
    with mock.patch.object(ShareStateClient, "_coordinator", return_value=-1):
        await asyncio.gather(call, asyncio.sleep(10.5), return_exceptions=True)


def test_a_coordinator_that_is_elected_during_a_write_loads_it():
    async def steps(world):
        partition = await world.create()

        def commit(offset, copies):
            row = {"partition_index": 0, "committed_offset": offset, "committed_metadata": "x" * 4000}
            topics = [{"name": "t", "topic_id": partition.topic_id, "partitions": [row] * copies}]
            return ask(world, "OffsetCommit", group_id="g", topics=topics)

        await world.insist(world.judge, partial(commit, 1, 1))
        await world.settle()
        machine = world.machines[coordinator_and_another(world)[1]]
        log = machine.node.log_dirs.get(OFFSETS, 0)
        with mock.patch.object(log.log_dir, "writer", DeferredIo()) as slow:
            committing = asyncio.gather(commit(2, 80), return_exceptions=True)
            await until(lambda: log.has_pending_writes)
            moving = asyncio.ensure_future(world.control("move", topic=OFFSETS, to=machine.node_id))
            await until(lambda: machine.node.broker.replicas.leads(OFFSETS, 0))
            await asyncio.sleep(0.02)
        machine.owner.call(slow.run_all)
        await asyncio.gather(moving, committing, asyncio.sleep(5))
        fetch = partial(ask, world, "OffsetFetch", groups=[{"group_id": "g", "topics": None}])
        await world.insist(world.judge, fetch)
        assert (await fetch()).groups[0].topics[0].partitions[0].committed_offset == 2

    Scenario(steps).run()


@pytest.mark.parametrize("moves_away_and_back", [False, True])
def test_a_deletion_of_share_offsets_is_not_retried_after_they_were_set_again(moves_away_and_back):
    async def steps(world):
        await world.create()
        await set_start(world, 3)
        await world.settle()
        first, other = coordinator_and_another(world)
        await leave_for_a_late_retry(ask(world, "DeleteShareGroupOffsets", group_id="g", topics=[{"topic_name": "t"}]))
        if moves_away_and_back:
            await world.control("move", topic=OFFSETS, to=other)
        await set_start(world, 5)
        if moves_away_and_back:
            await world.control("move", topic=OFFSETS, to=first)
        assert await start_after_all_retries(world) == 5

    Scenario(steps).run()


def test_an_acknowledgement_is_not_retried_for_a_recreated_group():
    async def steps(world):
        partition = await world.create(1)
        await world.control("produce", topic="t", values=["tea"] * 6)
        await set_start(world, 3)
        member = {"group_id": "g", "member_id": uuid_text(world.judge.client.random.uuid())}

        def to_leader(api, batches, **fields):
            rows = [{"partition_index": 0, "acknowledgement_batches": batches}]
            topics = [{"topic_id": partition.topic_id, "partitions": rows}]
            return world.judge.ask_leader(partition, request(api, topics=topics, **member, **fields))

        await ask(world, "ShareGroupHeartbeat", member_epoch=0, subscribed_topic_names=["t"], **member)
        limits = {"max_wait_ms": 500, "min_bytes": 1, "max_records": 10, "batch_size": 10}
        await to_leader("ShareFetch", [], share_session_epoch=0, forgotten_topics_data=[], **limits)
        accepted = {"first_offset": 3, "last_offset": 5, "acknowledge_types": [1]}
        await leave_for_a_late_retry(to_leader("ShareAcknowledge", [accepted], share_session_epoch=1))
        leave = request("ShareGroupHeartbeat", member_epoch=-1, **member)
        leaving = world.judge.ask_coordinator(OFFSETS, "g", leave, refusals=GROUP_ERRORS)
        await asyncio.gather(leaving, return_exceptions=True)  # its session may have expired
        await ask(world, "DeleteGroups", groups_names=["g"])
        await set_start(world, 0)
        assert await start_after_all_retries(world) == 0

    Scenario(steps, "1").run()


def test_a_broker_starts_although_a_late_registration_of_its_killed_process_replaces_its_own():
    usual = BrokerLifecycle.unfence

    async def unfence(lifecycle):
        killed = copy.copy(lifecycle)
        killed._incarnation_id = b"an older process"
        await killed.register_again()
        await usual(lifecycle)

    async def steps(world):
        await world.create()
        world.machines[4].kill()
        with mock.patch.object(BrokerLifecycle, "unfence", unfence):
            world.machines[4].start()
            await asyncio.sleep(60)  # in simulated time
        assert world.machines[4].is_serving

    Scenario(steps).run()


def test_a_record_that_was_read_after_a_kill_survives_a_power_cut():
    async def steps(world):
        await world.control("create_topic", topic="t", config={"flush.messages": "1"})
        machine = world.machines[1]
        log = machine.node.log_dirs.get("t", 0)
        batch = bytearray(records.build_plain_batch([(b"", b"tea" * 9000)], world.cluster.time_ms, 0, None))
        with mock.patch.object(type(log), "flush"):
            machine.owner.call(lambda: log.append_prepared(memoryview(batch), 0, world.cluster.time_ms))
            await until(lambda: log.log_end_offset)
        assert (log.log_end_offset, log.synced_offset) == (1, 0)
        world.storage.damaged.add(1)
        for end in machine.kill, machine.cut_power:
            end()
            machine.start()
            await until(lambda: machine.is_serving)
            assert machine.node.log_dirs.get("t", 0).high_watermark == 1, end.__name__

    Scenario(steps, "1").run()


def test_metadata_that_a_voter_acknowledges_after_a_kill_survives_a_power_cut():
    async def steps(world):
        world.storage.damaged.update(world.machines)
        voters = [world.machines[node_id] for node_id in (1, 2, 3)]
        leader, follower, absent = sorted(voters, key=lambda machine: not machine.node.metadata.is_active)
        absent.kill()
        await asyncio.sleep(0.1)  # in simulated time
        topic = {"name": "t", "num_partitions": 1, "replication_factor": 1, "assignments": [], "configs": []}
        _, create, _ = request("CreateTopics", topics=[topic], timeout_ms=9000)
        responses = []
        with mock.patch.object(follower.node.metadata.log, "_sync"):
            leader.owner.call(lambda: leader.node.broker.controller.send(create).then(responses.append))
            await asyncio.sleep(0.05)
            follower.kill()
        assert not responses
        follower.start()
        while not responses:
            await asyncio.sleep(0.001)  # the power must fail before the follower's next sync
        assert responses[0].topics[0].error_code == 0
        follower.cut_power()
        leader.kill()
        follower.start()
        absent.start()
        await asyncio.sleep(15)
        assert "t" in absent.node.metadata.image.topics.by_name
        leader.start()

    Scenario(steps, "3+2").run()


def test_an_unreadable_old_snapshot_is_reported(caplog):
    async def steps(world):
        machine = world.machines[1]
        metadata = machine.node.metadata
        for topic in "t", "u":
            await world.control("create_topic", topic=topic)
            with mock.patch.object(type(metadata.log.log.log_dir.disk), "read", side_effect=OSError(5, "I/O error")):
                machine.owner.call(lambda: metadata.snapshots.write(metadata.image))
                await asyncio.sleep(1)  # in simulated time

    Scenario(steps, "1").run()
    assert "cannot delete old metadata snapshots and segments: [Errno 5] I/O error" in caplog.text


def test_a_reset_can_overtake_the_preparation_of_a_restarted_broker():
    async def steps(world):
        await world.create(replication_factor=1)
        machine = world.machines[1]
        machine.kill()
        with mock.patch.object(world.controlled, "prepare_restarted", mock.AsyncMock()):
            machine.start()
            await until(lambda: machine.is_serving)
        assert (await world.control("reset"))["deleted"]["topics"] == ["t"]

    Scenario(steps, "1").run()
