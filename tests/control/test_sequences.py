"""Tests that an idempotent producer continues across `reset` and `restore`, and that its batches stay in order."""

import asyncio
import pkgutil

import pytest

from klamm.testing import ControlError

OUT_OF_ORDER = "OUT_OF_ORDER_SEQUENCE_NUMBER"


def send(world, *sequences, epoch=0):
    return [world.produce(str(each), producer_id=7, producer_epoch=epoch, base_sequence=each) for each in sequences]


@pytest.fixture(params=["reset", "restore", "restore without the topic", "restore after a kill"])
def go_back(request, cluster, world):
    """The producer has sent the sequences 0 to 3. The result runs the control, after which the topic exists."""
    snapshot = cluster.snapshot()
    world.create_topic()
    send(world, 0)
    if request.param in ("restore", "restore after a kill"):
        snapshot = cluster.snapshot()
    assert send(world, 1, 2, 3) == ["NONE"] * 3

    def control():
        if request.param == "restore after a kill":
            cluster.nodes[1].kill()
        cluster.reset() if request.param == "reset" else cluster.restore(snapshot)
        world.reconnect()
        if world.name not in cluster.topics():
            world.create_topic()

    return control


def test_only_the_next_batch_is_accepted(world, go_back):
    go_back()
    go_back()
    assert send(world, 5, 4, 5) == [OUT_OF_ORDER, "NONE", "NONE"]
    assert world.keys().endswith("45")


def test_a_new_epoch_begins_with_its_first_batch(world, go_back):
    go_back()
    assert send(world, 1, 0, 1, epoch=1) == [OUT_OF_ORDER, "NONE", "NONE"]


def test_a_batch_whose_response_was_lost_does_not_stop_its_producer(world, go_back):
    go_back()
    # Batch 3 was acknowledged. The retry of batch 1 fails at first, so that it arrives after that of batch 2.
    assert send(world, 2, 1, 4, 6) == ["NONE", "DUPLICATE_SEQUENCE_NUMBER", "NONE", OUT_OF_ORDER]


def test_a_producer_that_has_expired_since_may_send_any_sequence(cluster, world, go_back):
    go_back()
    assert send(world, 4, 5) == ["NONE", "NONE"]
    cluster.advance("2d")
    assert send(world, 6) == ["NONE"]
    cluster.advance("2d")
    cluster.nodes[1].restart(), world.reconnect()
    cluster.advance(0)
    assert send(world, 7) == ["NONE"]


def test_a_producer_of_the_snapshot_continues_although_it_had_expired(cluster, world):
    world.create_topic()
    send(world, 0)
    snapshot = cluster.snapshot()
    send(world, 1, 2)
    cluster.advance("2d")
    cluster.restore(snapshot), world.reconnect()
    assert send(world, 3, 5) == ["NONE", OUT_OF_ORDER]


def test_a_client_may_count_from_zero_in_a_recreated_topic(cluster, world):
    world.create_topic()
    send(world, 0, 1, 2, 3)
    cluster.reset()
    world.create_topic()
    assert send(world, 0, 2, 1) == ["NONE", OUT_OF_ORDER, "NONE"]


def test_a_first_batch_that_was_overtaken_is_not_acknowledged(cluster, world):
    world.create_topic()
    send(world, 0, 1, 2, 3)
    cluster.reset()
    world.create_topic()
    assert send(world, 1, 0) == ["NONE", OUT_OF_ORDER]


@pytest.mark.parametrize(
    ("control", "step"), [("reset", "sequences.carry_over"), ("restore", "restore_fixups.continue_metadata")]
)
def test_a_control_that_times_out_half_way_still_carries_them_over(cluster, world, control, step, monkeypatch):
    world.create_topic()
    arguments = cluster.snapshot() if control == "restore" else {}
    send(world, 0, 1)
    usual = pkgutil.resolve_name(f"klamm.control.rollback.{step}")

    async def after_the_timeout(call, *given):
        call.hard_limit.reschedule(0)
        while not call.hard_limit.expired():
            await asyncio.sleep(0)
        await usual(call, *given)

    with monkeypatch.context() as patch, pytest.raises(ControlError, match="it has replaced the state"):
        patch.setattr(f"klamm.control.rollback.{step}", after_the_timeout)
        cluster.control(control, **arguments)
    world.reconnect()
    if world.name not in cluster.topics():
        world.create_topic()
    assert send(world, 3, 2) == [OUT_OF_ORDER, "NONE"]
