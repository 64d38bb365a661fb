"""Tests that a recreated topic's leader epochs continue, although the active controller dies before it raises them."""

import asyncio

import pytest

from klamm.control.rollback.recreated_topics import _EpochRaiser
from tests.sim import resets

LAYOUT = {**dict.fromkeys((1, 2, 3), "controller"), **dict.fromkeys((4, 5, 6), "broker")}


class ControllerDies(resets.ResetWorld):
    """No broker is fenced, so the next controller has no other reason to write metadata."""

    is_raising = False

    def epoch(self):
        return self.cluster.machines[4].node.metadata.image.topics.by_name["pipelined"].partitions[0].leader_epoch

    async def _rounds(self):
        del self.producers[1:]
        await self._start()
        await self._call("move", topic="pipelined")
        former = self.epoch()
        await self._call("reset")
        await asyncio.sleep(1)
        assert self.epoch() < former
        next(each for each in self.cluster.machines.values() if each.node.metadata.is_active).kill()
        self.is_raising = True
        await asyncio.sleep(10)
        assert self.epoch() > former
        await self._await_progress()


@pytest.mark.parametrize("seed", [0, 2])
def test_the_next_controller_raises_the_epochs(seed, monkeypatch):
    monkeypatch.setattr(resets, "LAYOUTS", dict.fromkeys(resets.LAYOUTS, LAYOUT))
    world, original = ControllerDies(seed), _EpochRaiser._raise
    monkeypatch.setattr(_EpochRaiser, "_raise", lambda *arguments: world.is_raising and original(*arguments))
    world.run()
