"""Simulates whole nodes in virtual time: `python -m tests.sim.nodes --seeds 1000 --from 0`.

Each seed defines a cluster with its settings, links and disks, clients that produce, consume, commit and administer,
and faults (`faults/plans.py`). Odd seeds also change the voters, and restart with missing directories
(`faults/restarts.py`). Seeds from 100,000 on also have stalls and a power cut after a restart
(`faults/disruptions.py`).

The clients' guarantees are checked during the run and at its end. Once the faults stop, the cluster must work again
within WRITABLE_MS, and all replicas must be equal. A failing seed is printed; add it to `seeds.toml`.
"""

from __future__ import annotations

import argparse
import gc
import logging
import sys
import time
import traceback
from collections import Counter
from collections.abc import Iterable, Mapping
from contextlib import nullcontext

from compat.harness.counts import at_least_one
from tests.sim.bugs.nodes import INJECTED_BUGS, injected_bug
from tests.sim.checks.history import Violation
from tests.sim.machines.cluster import (
    Layout,
)
from tests.sim.world import LAYOUTS, SNAPSHOTS, RestartWorld, World


def run(
    seed: int,
    layout: Layout | None = None,
    more_settings: Mapping[str, str] | None = None,
    *,
    is_traced: bool = False,
    is_busy: bool = False,
) -> World:
    """One history; without a layout, that of an odd seed has restarts. Raises Violation."""
    was_enabled = gc.isenabled()
    gc.disable()  # when what is collected must not follow from what ran before
    try:
        kind = RestartWorld if layout is None and seed % 2 else World
        world = kind(seed, layout, more_settings, is_traced=is_traced, is_busy=is_busy)
        world.run()
        return world
    finally:
        if was_enabled:
            gc.enable()


def failing(
    seeds: Iterable[int], layout: Layout | None = None, more_settings: Mapping[str, str] | None = None
) -> tuple[int, str] | None:
    """The first seed that fails, and how."""
    for seed in seeds:
        try:
            run(seed, layout, more_settings)
        except Violation as error:
            return seed, str(error)
        gc.collect()
    return None


def main() -> int:
    parser = argparse.ArgumentParser(prog="python -m tests.sim.nodes", description="simulate whole nodes")
    parser.add_argument("--seeds", type=at_least_one, default=20)
    parser.add_argument("--from", type=int, default=0, dest="first")
    parser.add_argument("--layout", choices=LAYOUTS, help="these nodes, whatever the seed says")
    parser.add_argument(
        "--plant", choices=sorted(INJECTED_BUGS), help="break the nodes on purpose: it must be found out"
    )
    parser.add_argument("--snapshots", action="store_true", help="snapshots of the metadata all the time")
    parser.add_argument("--busy", action="store_true", help="disks that neither rename nor remove open files")
    parser.add_argument("--trace", action="store_true", help="print what happens, and what the nodes log")
    options = parser.parse_args()
    logging.basicConfig(format="%(name)s %(message)s", level=logging.INFO if options.trace else logging.CRITICAL + 1)
    if not options.trace:
        logging.getLogger("klamm").propagate = False
    began = time.perf_counter()
    with injected_bug(options.plant) if options.plant else nullcontext():
        failed = _run_all(options)
    took = time.perf_counter() - began
    print(f"{options.seeds} seeds in {took:.1f} s ({options.seeds / took:.2f} a second), {failed} failed")
    return 1 if failed else 0


def _run_all(options: argparse.Namespace) -> int:
    """Run the seeds that are asked for, and print what happened in them; how many have failed."""
    failed, virtual_ms = 0, 0.0
    counts: Counter[str] = Counter()
    for seed in range(options.first, options.first + options.seeds):
        try:
            settings = SNAPSHOTS if options.snapshots else {}
            world = run(seed, LAYOUTS.get(options.layout), settings, is_traced=options.trace, is_busy=options.busy)
        except Exception as error:
            failed += 1
            print(f"seed {seed}: {type(error).__name__}: {error}", flush=True)
            if options.trace or not isinstance(error, Violation):
                traceback.print_exc()
            continue
        counts += world.history.counts
        virtual_ms += world.cluster.loop.now_ms
        gc.collect()
    for what, count in sorted(counts.items()):
        print(f"{count:8}  {what}")
    print(f"{virtual_ms / 1000:.0f} s of the nodes' own time")
    return failed


if __name__ == "__main__":
    sys.exit(main())
