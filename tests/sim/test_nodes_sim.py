"""Runs the whole-node simulation's steady workload: regression seeds, injected bugs, and a check for determinism.

`pytest --soak` adds new seeds and the remaining injected bugs.
"""

from __future__ import annotations

import logging
import os
import random
import subprocess
import sys
import tomllib
from collections import Counter
from collections.abc import Iterator
from pathlib import Path

import pytest

from klamm.kproto.formats.metadata_records import ConfigRecord
from klamm.kproto.schema import Message
from klamm.metadata.image import snapshot_records
from klamm.metadata.image.image import MetadataImage
from tests.sim import nodes
from tests.sim.bugs.nodes import INJECTED_BUGS, injected_bug, layout_of

KEPT = tomllib.loads(Path(__file__).with_name("seeds.toml").read_text())
COMMAND = "python -m tests.sim.nodes --workload steady --seeds 1"
PARTS = 5
SHARE = 20

CAUGHT: dict[str, tuple[int, int]] = {
    "skip the fsync": (0, 5),
    "answer before the fsync": (3, 10),
    "skip the fsync of the metadata": (0, 10),
    "skip the fsync of quorum-state": (1, 20),
    "acknowledge before the ISR has it": (6, 40),
    "vote twice": (19, 40),
    "no epoch bump": (0, 5),
    "apply beyond the high watermark": (1, 20),
    "truncate too little": (3, 20),
    "truncate the metadata too little": (17, 60),
    "a lost directory stays lost": (3, 20),
    "believe a producer's header": (0, 5),
}
"""Bug: the first seed, shortly before one that finds it, and within how many it must be found: that is how far it may
have to go when the nodes have changed, and with them the scenario of every seed."""
QUICK = ("skip the fsync", "answer before the fsync", "skip the fsync of the metadata", "believe a producer's header")


@pytest.fixture(autouse=True)
def _quiet() -> Iterator[None]:
    """Nothing is printed or kept of what thousands of nodes log; unexpected errors are looked at by the simulation."""
    logger = logging.getLogger("klamm")
    logger.propagate = False
    yield
    logger.propagate = True


@pytest.mark.parametrize("seed", [2, 4])
def test_disks_that_keep_the_names_of_open_files(seed: int) -> None:
    world = nodes.run(seed, nodes.LAYOUTS["3"], nodes.SNAPSHOTS, is_busy=True)
    assert world.history.counts["refusals"] > 0


@pytest.mark.soak("draws new seeds")
@pytest.mark.parametrize("part", range(PARTS))
def test_fresh_seeds(part: int) -> None:
    first = random.SystemRandom().randrange(1_000_000_000)
    found = nodes.failing(range(first, first + SHARE // PARTS))
    assert found is None, f"{found[1]}: {COMMAND} --from {found[0]} --trace"


@pytest.mark.soak("draws new seeds")
def test_fresh_seeds_with_snapshots_of_the_metadata() -> None:
    first = random.SystemRandom().randrange(1_000_000_000)
    found = nodes.failing(range(first, first + SHARE // PARTS), nodes.LAYOUTS["3"], nodes.SNAPSHOTS)
    assert found is None, f"{found[1]}: {COMMAND} --from {found[0]} --layout 3 --snapshots --trace"


def test_nodes_that_were_away_fetch_snapshots() -> None:
    worlds = (nodes.run(seed, nodes.LAYOUTS["3"], nodes.SNAPSHOTS) for seed in range(1, 13))
    assert any(world.watch.snapshots_fetched for world in worlds)


@pytest.mark.soak("takes long: it tries seeds until it finds the bug")
def test_a_snapshot_that_forgets_something_is_caught(monkeypatch: pytest.MonkeyPatch) -> None:
    usual = snapshot_records.image_records

    def without_configs(image: MetadataImage) -> Iterator[Message]:
        return (record for record in usual(image) if not isinstance(record, ConfigRecord))

    monkeypatch.setattr(snapshot_records, "image_records", without_configs)
    found = nodes.failing(range(1, 21), nodes.LAYOUTS["3"], nodes.SNAPSHOTS)
    print(found)
    assert found is not None


@pytest.mark.posix("under Wine, some of these seeds fail for an unknown reason")
@pytest.mark.parametrize(("seed", "layout"), KEPT["nodes"])
def test_kept_seeds(seed: int, layout: str) -> None:
    nodes.run(seed, nodes.LAYOUTS[layout])


@pytest.mark.posix("under Wine, some of these seeds fail for an unknown reason")
@pytest.mark.parametrize("seed", KEPT["restarts"])
def test_kept_seeds_with_restarts(seed: int) -> None:
    nodes.run(seed)


class ShortWorld(nodes.World):
    chaos_ms = 300


def test_kept_seeds_with_disruptions() -> None:
    counts: Counter[str] = Counter()
    for seed in KEPT["disruptions"]:
        world = ShortWorld(seed, nodes.LAYOUTS["3"])
        world.run()
        counts += world.history.counts
    wanted = ("stalls at startup", "stalls inside a write", "kills inside a truncation", "power cuts after a restart")
    assert [what for what in wanted if not counts[what]] == []


@pytest.mark.parametrize(
    "name",
    [
        name
        if name in QUICK
        else pytest.param(name, marks=pytest.mark.soak("takes long: it tries seeds until it finds the bug"))
        for name in INJECTED_BUGS
    ],
)
def test_every_injected_bug_is_caught(name: str) -> None:
    first, within = CAUGHT[name]
    with injected_bug(name):
        found = nodes.failing(range(first, first + within), nodes.LAYOUTS[layout_of(name)])
    print(f"{name}: {found}")
    assert found is not None


def test_a_seed_is_deterministic() -> None:
    """In this process and in another: neither the hashes of strings nor the addresses of objects are part of it."""
    traces = [nodes.run(3, nodes.LAYOUTS["3"]).digest for _ in range(2)]
    code = "from tests.sim import nodes; print(nodes.run(3, nodes.LAYOUTS['3']).digest)"
    told = subprocess.run(
        [sys.executable, "-c", code],
        check=True,
        capture_output=True,
        text=True,
        cwd=Path(__file__).parents[2],
        env={**os.environ, "PYTHONHASHSEED": "1"},
    ).stdout
    assert [f"{trace}\n" for trace in traces] == [told, told]
    assert nodes.run(4, nodes.LAYOUTS["1"]).digest != nodes.run(5, nodes.LAYOUTS["1"]).digest
