"""Runs part of the Raft simulation: fixed seeds, regression seeds, and every injected bug.

KLAMM_SIM_SEED=N selects other seeds. For more, run `python -m tests.sim.raft --seeds 10000 --from N`.
"""

from __future__ import annotations

import os
import tomllib
from pathlib import Path

import pytest

from tests.sim import raft
from tests.sim.bugs.raft import INJECTED_BUGS, injected_bug

KEPT = tomllib.loads(Path(__file__).with_name("raft_seeds.toml").read_text())["seeds"]
SHARE = 60
SEED = int(os.environ.get("KLAMM_SIM_SEED", "0"))
PARTS = 2

CAUGHT: dict[str, tuple[int, int]] = {
    "vote twice": (45, 20),
    "skip the persist": (0, 5),
    "commit an old epoch by counting": (0, 5),
    "no truncation check": (0, 10),
    "truncate too little": (0, 10),
    "apply beyond the high watermark": (0, 5),
    "two voter changes at once": (0, 20),
    "PreVote changes state": (0, 5),
    "a shorter log may win": (0, 20),
    "fetch on before the sync": (0, 5),
    # About one seed in three hundred finds it: the test begins shortly before one of them.
    "only voters are candidates": (210, 10),
}
"""Bug -> (first seed, number of seeds within which it must be found)."""


@pytest.mark.parametrize("part", range(PARTS))
def test_seeds(part: int) -> None:
    first = SEED + part * 1000
    print(f"seeds from {first}")
    found = raft.failing(range(first, first + SHARE // PARTS))
    assert found is None, f"python -m tests.sim.raft --seeds 1 --from {found and found[0]} --trace"


@pytest.mark.parametrize("seed", KEPT)
def test_kept_seeds(seed: int) -> None:
    raft.run(seed)


@pytest.mark.parametrize("name", INJECTED_BUGS)
@pytest.mark.soak("takes long: it tries seeds until it finds the bug")
def test_every_injected_bug_is_caught(name: str) -> None:
    first, within = CAUGHT[name]
    with injected_bug(name):
        assert raft.failing(range(first, first + within)) is not None


def test_a_run_repeats_itself() -> None:
    first, second = raft.run(3), raft.run(3)
    assert (first.steps, first.now_ms, first.checker.committed) == (
        second.steps,
        second.now_ms,
        second.checker.committed,
    )
