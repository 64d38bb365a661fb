"""Runs part of the log simulation, and tests that it detects every injected bug."""

from __future__ import annotations

import logging
import os
import tomllib
from collections import Counter
from collections.abc import Iterator
from pathlib import Path

import pytest

from klamm.runtime.reply import Reply
from tests.sim.bugs.log import INJECTED_BUGS
from tests.sim.log import LIVES_PER_SEED, Failed, run_rounds, run_seed
from tests.sim.models.log import World

SEED = int(os.environ.get("KLAMM_SIM_SEED", "1000"))
"""Where the share begins. Another one by KLAMM_SIM_SEED."""
SHARES = 5
ROUNDS_PER_SHARE = 60
SEEDS_PER_BUG = {
    "retry-a-failed-fsync": 200,
    "keep-a-torn-batch": 250,
    "retention-gives-way": 150,
    "trust-the-epochs-file": 250,
}
"""An injected bug must be found within so many seeds, 50 if nothing else is said."""


@pytest.fixture(autouse=True)
def _quiet() -> Iterator[None]:
    logging.disable(logging.CRITICAL)
    yield
    logging.disable(logging.NOTSET)


@pytest.mark.parametrize("share", range(SHARES))
def test_rounds(share: int) -> None:
    first = SEED + share * ROUNDS_PER_SHARE
    print(f"seeds from {first}")
    counts = run_rounds(ROUNDS_PER_SHARE, first)
    assert counts["rounds"] >= ROUNDS_PER_SHARE
    assert counts["appends"] > 300 and counts["flushes"] > 20


def test_a_disk_that_keeps_the_names_of_open_files() -> None:
    counts = run_rounds(200, SEED, is_busy=True)
    wanted = ("refusals", "files held", "views held", "deletions", "creations postponed", "passes", "truncations",
              "retention by size", "caught up")  # fmt: skip
    assert [what for what in wanted if not counts[what]] == []


def test_seeds_that_found_something() -> None:
    seeds = tomllib.loads((Path(__file__).parent / "seeds.toml").read_text())
    for seed in seeds["log"]:
        run_seed(seed)
    for seed in seeds["mac"]:
        run_seed(seed, is_mac=True)


def test_everything_happens() -> None:
    counts: Counter[str] = Counter()
    for seed in range(SEED, SEED + 60):
        counts += run_seed(seed)
    assert counts["rounds"] == 60 * LIVES_PER_SEED
    wanted = ("cuts", "cuts within an operation", "cuts after a clean stop", "cuts after a restart", "clean stops",
              "kills", "truncations", "follower appends", "retention by size", "duplicates", "directories failed",
              "passes", "fault: space", "fault: fsync", "fault: write")  # fmt: skip
    assert [what for what in wanted if not counts[what]] == []


def test_a_seed_is_deterministic() -> None:
    for seed in range(SEED, SEED + 5):
        traces = []
        for _ in range(2):
            world = World(seed)
            world.run(LIVES_PER_SEED)
            entries = {topic: [entry.data for entry in ledger.entries] for topic, ledger in world.ledgers.items()}
            traces.append((world.counts, world.disk.counts, entries))
        assert traces[0] == traces[1]


@pytest.mark.parametrize("bug", INJECTED_BUGS)
@pytest.mark.soak("takes long: it tries seeds until it finds the bug")
def test_injected_bugs_are_found(bug: str) -> None:
    seeds = SEEDS_PER_BUG.get(bug, 50)
    with INJECTED_BUGS[bug](), pytest.raises(Failed) as found:
        for seed in range(1, seeds + 1):
            run_seed(seed)
    print(f"{bug}: {found.value}")


def test_an_exception_in_the_callback_of_a_reply_fails_the_seed(monkeypatch: pytest.MonkeyPatch) -> None:
    def flush(world: World, *_: object) -> None:
        reply: Reply[None] = Reply()
        reply.then(lambda _: int("a bug"))
        reply.resolve(None)

    monkeypatch.setattr(World, "_flush", flush)
    with pytest.raises(Failed, match="a bug"):
        run_seed(1)
