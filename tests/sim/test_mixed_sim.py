"""Runs fixed seeds of the whole-node simulation's mixed workload, and checks that it covers every API and control."""

import gc
import logging
import os
import subprocess
import sys
from pathlib import Path

import pytest

from tests.sim import nodes
from tests.sim.bugs.mixed import BUGS
from tests.sim.checks.history import Violation
from tests.sim.mixed.coverage import NOT_SENT, Coverage, required_names
from tests.sim.mixed.world import OPERATIONS

pytestmark = pytest.mark.posix("a path in memory would get a drive")

VARIED_SEEDS = (0, 1, 3, 7, 8, 17, 19, 22, 23, 27, 31, 38, 42, 48, 52, 53, 59, 63, 64, 71)
"""These were chosen from the first 80 seeds to cover their layouts, settings, faults and successful operations.

Seed 22 finds a follower that deletes share state before it has synced the snapshots.

A new operation or choice changes what each seed does. `python -m tests.sim.nodes --workload mixed --only SEED...` then
prints the operations that have never succeeded.
"""
KEPT_SEEDS = (
    14000382,  # a replaced coordinator refuses a request
    14000460,  # an index is rebuilt while batches are pending
    71000241,  # a fault moves a leader during a restore
    71000289,  # the record of a group's empty generation cannot be written
)
OTHER_SEEDS = [seed for seed in range(80) if seed not in VARIED_SEEDS]
MORE_SEEDS = pytest.mark.only_in_all("these are further seeds of the same simulation")


@pytest.fixture(autouse=True)
def _quiet(monkeypatch):
    monkeypatch.setattr(logging.getLogger("klamm"), "propagate", False)


def test_every_api_and_control_has_an_operation():
    declared = {name for operation in OPERATIONS for name in operation.names}
    assert declared == required_names(), f"add an operation in tests/sim/mixed/operations, or a reason to {NOT_SENT=}"


@pytest.mark.timeout(600)
@pytest.mark.parametrize(
    "seeds",
    [
        pytest.param(VARIED_SEEDS + KEPT_SEEDS, id="varied"),
        *(pytest.param(OTHER_SEEDS[part::3], id=f"others-{part}", marks=MORE_SEEDS) for part in range(3)),
    ],
)
def test_fixed_seeds(seeds):
    """Use a new process, because a garbage collection after each seed is slow among the objects of other tests."""
    command = [sys.executable, "-m", "tests.sim.nodes", "--workload", "mixed", "--only", *map(str, seeds)]
    done = subprocess.run(command, cwd=Path(__file__).parents[2], capture_output=True, text=True, check=False)
    assert done.returncode == 0, done.stdout + done.stderr
    assert f"{len(seeds)} seeds in " in done.stdout


@pytest.mark.soak("takes long: it tries seeds until every operation has succeeded")
@pytest.mark.timeout(1800)
def test_every_api_and_control_succeeds():
    coverage = Coverage()
    for seed in range(1000):
        coverage.add(nodes.run(seed, is_mixed=True).coverage)
        gc.collect()
        if not coverage.never_succeeded:
            break
    assert not coverage.never_succeeded


@pytest.mark.timeout(900)
@pytest.mark.soak("takes long: it tries seeds until it finds the bug")
@pytest.mark.parametrize("name", BUGS)
def test_an_injected_bug_is_found(name):
    inject, symptom = BUGS[name]
    with inject(), pytest.raises(Violation, match=symptom):
        for seed in range(300):
            nodes.run(seed, is_mixed=True)


@pytest.mark.parametrize(
    "seeds",
    [(1, 3), pytest.param((1, 2, 3), marks=pytest.mark.only_in_all("two of these seeds are compared"))],
    ids=str,
)
def test_seeds_are_deterministic(seeds):
    """Use two new processes, because the number of steps can depend on what a process has run before."""
    code = f"from tests.sim import nodes; print([nodes.run(seed, is_mixed=True).digest for seed in {seeds}])"

    def digests(hash_seed):
        environment = {**os.environ, "PYTHONHASHSEED": hash_seed}
        return subprocess.check_output([sys.executable, "-c", code], cwd=Path(__file__).parents[2], env=environment)

    assert digests("1") == digests("2")
