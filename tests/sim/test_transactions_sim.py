"""Runs some seeds and the injected bugs of the simulations of transactions, groups, controls and the Schema Registry.

KLAMM_SIM_SEED=N selects other seeds. For more, run `python -m tests.sim.groups --seeds 1000 --from N`, and likewise
`tests.sim.shares` and `tests.sim.transactions`.
"""

from __future__ import annotations

import asyncio
import gc
import logging
import os
import tomllib
from collections.abc import Iterable, Iterator
from pathlib import Path

import pytest

from tests.sim import applications, controls, groups, registrations, resets, shares, transactions
from tests.sim.bugs.transactions import INJECTED_BUGS, injected_bug
from tests.sim.checks.history import Violation

KEPT = tomllib.loads(Path(__file__).with_name("seeds.toml").read_text())
CAUGHT: dict[str, tuple[str, int, int]] = {
    "forget a prepared commit after a failover": ("groups", 7, 30),
    "send no marker twice": ("transactions", 2, 30),
    "ignore open transactions in the last stable offset": ("groups", 0, 5),
    "do not list aborted transactions": ("groups", 0, 5),
    "show a pending offset": ("groups", 0, 5),
    "commit the offsets of aborted transactions": ("groups", 1, 5),
    "do not wait for stable offsets": ("groups", 6, 30),
    "assign a partition before it is revoked": ("groups", 26, 40),
    "accept offsets from removed members": ("groups", 11, 40),
    "fence no producer": ("groups", 58, 40),
    "forget the updates of share partitions": ("shares", 0, 20),
    "acknowledge schemas before their commit": ("registrations", 4, 20),
    "append schemas at any offset": ("registrations", 5, 30),
    "take another node's schema for one's own": ("registrations", 5, 30),
    "end the sessions of live members in an advance": ("controls", 0, 10),
    "age records from after an advance": ("controls", 1, 20),
    "forget the age in a restart": ("controls", 7, 60),
    "compact only the leader": ("controls", 0, 40),
    "end a transaction without fencing its producer": ("applications", 6, 100),
    "accept any sequence after a control": ("resets", 1, 10),
    "hold no client during a control": ("resets", 3, 20),
}
"""Bug: the simulation and a seed that find it, and within how many it must be found when the nodes have changed."""
WORLDS = {
    "transactions": transactions.TransactionWorld,
    "groups": groups.GroupWorld,
    "shares": shares.ShareWorld,
    "registrations": registrations.RegistryWorld,
}
ALL_WORLDS = {
    **WORLDS,
    "applications": applications.ApplicationWorld,
    "controls": controls.ControlWorld,
    "resets": resets.ResetWorld,
}


@pytest.fixture(autouse=True)
def _quiet() -> Iterator[None]:
    logger = logging.getLogger("klamm")
    logger.propagate = False
    yield
    logger.propagate = True


def failing(program: str, seeds: Iterable[int]) -> str:
    """The first failure; empty without any."""
    for seed in seeds:
        try:
            transactions.run(seed, ALL_WORLDS[program])
        except Violation as error:
            return f"{error}: python -m tests.sim.{program} --seeds 1 --from {seed} --trace"
        gc.collect()
    return ""


@pytest.mark.parametrize("program", WORLDS)
@pytest.mark.parametrize("number", [0, pytest.param(1, marks=pytest.mark.soak("CI runs one seed of each world"))])
def test_seeds(program: str, number: int) -> None:
    assert failing(program, [int(os.environ.get("KLAMM_SIM_SEED", "1000")) + number]) == ""


@pytest.mark.parametrize("number", [0, 2, 3])
def test_seeds_with_controls(number: int) -> None:
    """Three nodes without faults, and one node without and with."""
    assert failing("controls", [int(os.environ.get("KLAMM_SIM_SEED", "1000")) + number]) == ""


@pytest.mark.parametrize("number", range(4))
def test_seeds_with_controls_on_applications(number: int) -> None:
    """Three nodes and one node, each without and with faults."""
    assert failing("applications", [int(os.environ.get("KLAMM_SIM_SEED", "1000")) + number]) == ""


@pytest.mark.parametrize("seed", [6, 46])
def test_a_producer_cannot_commit_the_rest_of_a_transaction_that_a_control_has_ended(seed: int) -> None:
    """Without the fence, a processor commits its offsets without its outputs, and a producer half of its records."""
    assert failing("applications", [seed]) == ""


@pytest.mark.parametrize("number", range(4))
def test_seeds_with_busy_producers(number: int) -> None:
    assert failing("resets", [int(os.environ.get("KLAMM_SIM_SEED", "1000")) + number]) == ""


def test_a_batch_whose_topic_is_deleted_during_its_verification_can_be_retried() -> None:
    assert failing("resets", [0, 7]) == ""


def test_leader_epochs_do_not_go_back_when_a_restore_changes_the_id_of_a_topic() -> None:
    assert failing("resets", [100059]) == ""


def test_leader_epochs_do_not_go_back_when_the_controller_changes_during_a_reset() -> None:
    assert failing("resets", [27080005]) == ""


def test_an_isolated_coordinator_that_still_accepts_heartbeats_makes_no_second_owner() -> None:
    assert failing("applications", [27120080]) == ""


class SnapshotAfterAStall(resets.ResetWorld):
    """The only controller stalls, and then fences all brokers, so that the transaction coordinator moves."""

    async def _rounds(self):
        await self._start()
        await self._await_progress()
        await self._call("reset")
        await asyncio.sleep(self.random.uniform(0, 0.1))
        self.cluster.machines[1].freeze()
        await asyncio.sleep(4)
        self.cluster.machines[1].thaw()
        await asyncio.sleep(self.random.uniform(0, 0.01))
        await self._snapshot()


@pytest.mark.parametrize("seed", [64, 103])
def test_a_snapshot_waits_for_a_transaction_whose_coordinator_moves(seed: int) -> None:
    world = SnapshotAfterAStall(seed)
    world.run()
    assert (len(world.cluster.machines), world.history.counts["snapshot"]) == (4, 1)


def test_a_member_survives_a_move_of_its_coordinator_during_an_advance() -> None:
    assert failing("controls", [5236]) == ""


def test_all_brokers_have_the_same_age_after_an_advance_that_timed_out() -> None:
    assert failing("controls", [9069, 9377]) == ""


@pytest.mark.parametrize(("program", "seed"), [(name, seed) for name in ("groups", "shares") for seed in KEPT[name]])
def test_kept_seeds(program: str, seed: int) -> None:
    assert failing(program, [seed]) == ""


@pytest.mark.parametrize("name", INJECTED_BUGS)
@pytest.mark.soak("takes long: it tries seeds until it finds the bug")
def test_every_injected_bug_is_caught(name: str) -> None:
    program, first, within = CAUGHT[name]
    with injected_bug(name):
        found = failing(program, range(first, first + within))
    print(f"{name}: {found}")
    assert found


def test_a_seed_is_deterministic() -> None:
    assert transactions.run(1, groups.GroupWorld).digest == transactions.run(1, groups.GroupWorld).digest
