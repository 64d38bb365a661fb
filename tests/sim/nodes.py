"""Simulates whole nodes in virtual time: `python -m tests.sim.nodes --seeds 1000 --from 0`.

Each seed defines a cluster with its settings, links and disks, its clients, and its faults. There are two workloads:

- In the mixed one (`mixed/world.py`), a seed enables a random subset of all APIs, controls, settings and faults.
- In the steady one (`world.py`), pipelining producers, consumers and an administrator work all the time. Odd seeds also
  change the voters, and restart with missing directories (`faults/restarts.py`). Seeds from 100,000 on also have stalls
  and a power cut after a restart (`faults/disruptions.py`).

A failing seed is printed with the end of its history, and `--trace` prints all of it.
"""

from __future__ import annotations

import argparse
import faulthandler
import gc
import itertools
import logging
import re
import sys
import time
import traceback
from collections import Counter
from collections.abc import Iterable, Mapping
from contextlib import nullcontext

from compat.harness.counts import at_least_one
from tests.sim.bugs.nodes import INJECTED_BUGS, injected_bug
from tests.sim.checks.history import Violation
from tests.sim.machines.cluster import MORE_DATA, Layout
from tests.sim.mixed.coverage import Coverage
from tests.sim.mixed.faults import KINDS
from tests.sim.mixed.world import MixedWorld
from tests.sim.world import LAYOUTS, SNAPSHOTS, RestartWorld, World

HISTORY_LINES = 25
SEED_LIMIT_S = 300


def run(
    seed: int,
    layout: Layout | None = None,
    more_settings: Mapping[str, str] | None = None,
    *,
    is_mixed: bool = False,
    is_traced: bool = False,
    is_busy: bool = False,
    is_mac: bool = False,
) -> World:
    """Run one seed. Raises Violation, with a short history as its note."""
    if is_mixed:
        kind = MixedWorld
    else:
        kind = RestartWorld if layout is None and seed % 2 else World
    was_enabled = gc.isenabled()
    gc.disable()  # when what is collected must not follow from what ran before
    try:
        world = kind(seed, layout, more_settings, is_traced=is_traced, is_busy=is_busy)
        if is_mac:
            for machine in world.cluster.machines.values():
                machine.disk.imitate_macos([MORE_DATA])
        world.run()
        return world
    except Violation as violation:
        violation.add_note(_short_history(world.cluster.log, str(violation)))
        raise
    finally:
        if was_enabled:
            gc.enable()


def _short_history(log: list[str], failure: str) -> str:
    """Return the last events, without failed attempts and without the partitions that the failure does not name."""
    partition = re.compile(r"\b[a-z_]+-\d\b")
    named = set(partition.findall(failure))
    lines = []
    for line in log[1:]:
        mentioned = set(partition.findall(line))
        is_unrelated = named and mentioned and not named & mentioned
        if not is_unrelated and " fails: " not in line and " begins " not in line:
            lines.append(line)
    return "\n".join(f"    {line:.160}" for line in [*log[:1], *lines[-HISTORY_LINES:]])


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
    parser.add_argument("--seeds", type=at_least_one, default=20, help="the number of seeds")
    parser.add_argument("--from", type=int, default=0, dest="first", help="the first seed")
    parser.add_argument("--only", type=int, nargs="+", metavar="SEED", help="run these seeds, instead of a range")
    parser.add_argument("--minutes", type=at_least_one, help="run for this long, instead of a number of seeds")
    parser.add_argument("--workload", choices=("mixed", "steady"), default="steady", help="default: steady")
    parser.add_argument(
        "--layout", choices=LAYOUTS, help="the nodes for all seeds: combined ones, or controllers+brokers"
    )
    parser.add_argument(
        "--plant", choices=sorted(INJECTED_BUGS), help="break the nodes on purpose: it must be found out"
    )
    parser.add_argument("--snapshots", action="store_true", help="snapshots of the metadata all the time")
    parser.add_argument("--busy", action="store_true", help="disks that neither rename nor remove open files")
    parser.add_argument("--mac", action="store_true", help="macOS's two kinds of sync, and a device per log directory")
    parser.add_argument("--trace", action="store_true", help="print what happens, and what the nodes log")
    options = parser.parse_args()
    needs_steady = options.plant or options.busy
    if needs_steady and options.workload == "mixed":
        parser.error("--plant and --busy need the steady workload")
    logging.basicConfig(format="%(name)s %(message)s", level=logging.INFO if options.trace else logging.CRITICAL + 1)
    if not options.trace:
        logging.getLogger("klamm").propagate = False
    with injected_bug(options.plant) if options.plant else nullcontext():
        failed = _run_all(options)
    return 1 if failed else 0


def _seeds(options: argparse.Namespace) -> Iterable[int]:
    if options.only:
        return options.only
    if options.minutes is None:
        return range(options.first, options.first + options.seeds)
    deadline = time.monotonic() + 60 * options.minutes
    return itertools.takewhile(lambda _: time.monotonic() < deadline, itertools.count(options.first))


def _run_all(options: argparse.Namespace) -> int:
    """Run the requested seeds, print what happened in them, and return how many have failed."""
    began = time.perf_counter()
    is_mixed = options.workload == "mixed"
    layout = LAYOUTS.get(options.layout)
    settings = SNAPSHOTS if options.snapshots else {}
    seeds = 0
    failed = 0
    counts: Counter[str] = Counter()
    coverage = Coverage()
    for seed in _seeds(options):
        faulthandler.dump_traceback_later(SEED_LIMIT_S, exit=True)  # an endless loop in one callback must not hang
        seeds += 1
        gc.collect()
        try:
            world = run(
                seed,
                layout,
                settings,
                is_mixed=is_mixed,
                is_traced=options.trace,
                is_busy=options.busy,
                is_mac=options.mac,
            )
        except Exception as error:
            failed += 1
            print(f"seed {seed}: {type(error).__name__}: {error}", flush=True)
            if not isinstance(error, Violation):
                traceback.print_exc()
            elif not options.trace:
                print(*error.__notes__, flush=True)
            continue
        counts += world.history.counts
        counts["seconds of the nodes' own time"] += round(world.cluster.loop.time())
        if is_mixed:
            coverage.add(world.coverage)
    faulthandler.cancel_dump_traceback_later()
    for what, count in sorted(counts.items()):
        print(f"{count:8}  {what}")
    if is_mixed and not options.trace:
        print(*coverage.report(KINDS), sep="\n")
    print(f"{seeds} seeds in {time.perf_counter() - began:.1f} s, {failed} failed")
    return failed


if __name__ == "__main__":
    sys.exit(main())
