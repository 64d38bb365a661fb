"""Runs part of the replication simulation: fixed seeds, regression seeds, and every injected bug.

KLAMM_SIM_SEED=N selects other seeds. For more, run `python -m tests.sim.replication --seeds 10000 --from N`.
"""

from __future__ import annotations

import os
import tomllib
from pathlib import Path

import pytest

from tests.sim import replication
from tests.sim.bugs.replication import INJECTED_BUGS, injected_bug

KEPT = tomllib.loads(Path(__file__).with_name("replication_seeds.toml").read_text())["seeds"]
SHARE = 60
SEED = int(os.environ.get("KLAMM_SIM_SEED", "0"))
PARTS = 2

CAUGHT: dict[str, tuple[int, int]] = {
    "acknowledge before the ISR has it": (0, 5),
    "no epoch bump": (0, 5),
    "truncate too little": (0, 5),
    "commit beyond the high watermark": (0, 20),
    "who goes out does not count any more": (0, 20),
    "in sync before it has what is committed": (0, 50),
    # Rarer, one seed in a hundred to a thousand: the tests begin shortly before one that finds it.
    "who comes in does not count yet": (170, 10),
    "trust what followers reported in earlier epochs": (60, 10),
    "give up a change when the metadata repeats itself": (400, 10),
    "take the epochs of an old checkpoint after a crash": (1435, 10),
}
"""Bug: the first seed, and within how many it must be found."""


@pytest.mark.parametrize("part", range(PARTS))
def test_seeds(part: int) -> None:
    first = SEED + part * 1000
    print(f"seeds from {first}")
    found = replication.failing(range(first, first + SHARE // PARTS))
    assert found is None, f"python -m tests.sim.replication --seeds 1 --from {found and found[0]}: {found and found[1]}"


@pytest.mark.parametrize("seed", KEPT)
def test_kept_seeds(seed: int) -> None:
    replication.run(seed)


@pytest.mark.parametrize("name", INJECTED_BUGS)
@pytest.mark.soak("takes long: it tries seeds until it finds the bug")
def test_every_injected_bug_is_caught(name: str) -> None:
    first, within = CAUGHT[name]
    with injected_bug(name):
        assert replication.failing(range(first, first + within)) is not None


def test_a_run_repeats_itself() -> None:
    first, second = replication.run(3), replication.run(3)
    assert (first.steps, first.now_ms, first.checker.committed) == (
        second.steps,
        second.now_ms,
        second.checker.committed,
    )
