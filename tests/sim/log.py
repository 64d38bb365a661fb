"""Simulate logs on a failing disk: python -m tests.sim.log [--rounds 1000] [--seed 1] [--busy] [--mac] [--plant NAME].

A round runs the node until it crashes or stops, and then checks its logs. Each seed has five rounds, followed by a kill
in the middle of an operation and a power cut soon after the restart.
"""

from __future__ import annotations

import argparse
import logging
import math
import sys
import time
from collections import Counter
from contextlib import nullcontext

from compat.harness.counts import at_least_one
from tests.sim.bugs.log import INJECTED_BUGS, MAC_BUGS
from tests.sim.checks.log_ledger import Violation
from tests.sim.machines.callbacks import raising_callbacks
from tests.sim.models.log import World
from tests.sim.models.log_busy import BusyCompactingWorld, BusyWorld
from tests.sim.models.log_compaction import CompactingWorld
from tests.sim.models.log_mac import MacBusyCompactingWorld, MacBusyWorld, MacCompactingWorld, MacWorld

LIVES_PER_SEED = 5
COMPACTING_EVERY = 4
"""Every so many seeds all partitions are compacted."""
_WORLDS = {
    (False, False): (World, CompactingWorld),
    (True, False): (BusyWorld, BusyCompactingWorld),
    (False, True): (MacWorld, MacCompactingWorld),
    (True, True): (MacBusyWorld, MacBusyCompactingWorld),
}
"""The plain and the compacting world, by (is_busy, is_mac)."""


class Failed(Exception):
    """A seed that does not pass."""


def run_seed(seed: int, is_busy: bool = False, is_mac: bool = False) -> Counter[str]:
    """All lives of one seed; what happened in them. Raises Failed."""
    plain, compacting = _WORLDS[is_busy, is_mac]
    world = compacting(seed) if seed % COMPACTING_EVERY == 0 else plain(seed)
    try:
        with raising_callbacks():
            world.run(LIVES_PER_SEED)
    except Violation as violation:
        raise Failed(f"seed {seed}, round {world.counts['rounds']}: {violation}") from None
    except Exception as error:
        raise Failed(f"seed {seed}, round {world.counts['rounds']}: {error!r}") from error
    return world.counts


def run_rounds(rounds: int, first_seed: int, is_busy: bool = False, is_mac: bool = False) -> Counter[str]:
    """As many seeds as make up `rounds`. Raises Failed."""
    counts: Counter[str] = Counter()
    seed = first_seed
    while counts["rounds"] < rounds:
        counts += run_seed(seed, is_busy, is_mac)
        seed += 1
    return counts


def count_failures(seeds: range, is_busy: bool = False, is_mac: bool = False) -> int:
    """Run all seeds, and print those that fail."""
    count = 0
    for seed in seeds:
        try:
            run_seed(seed, is_busy, is_mac)
        except Failed as failed:
            print(failed, flush=True)
            count += 1
    return count


def main() -> int:
    bugs = INJECTED_BUGS | MAC_BUGS
    parser = argparse.ArgumentParser(prog="python -m tests.sim.log", description=__doc__)
    parser.add_argument("--rounds", type=at_least_one, default=1000)
    parser.add_argument("--seed", type=int, default=1)
    parser.add_argument("--count", action="store_true", help="continue after a failure, and count the failing seeds")
    parser.add_argument("--busy", action="store_true", help="on a disk that neither renames nor removes open files")
    parser.add_argument("--mac", action="store_true", help="with macOS's two kinds of sync, on several devices")
    parser.add_argument("--plant", choices=sorted(bugs), help="break the log on purpose: it must be found out")
    options = parser.parse_args()
    logging.disable(logging.CRITICAL)
    began = time.monotonic()
    with bugs[options.plant]() if options.plant else nullcontext():
        if options.count:
            seeds = range(options.seed, options.seed + math.ceil(options.rounds / LIVES_PER_SEED))
            failed_count = count_failures(seeds, options.busy, options.mac)
            print(f"{len(seeds)} seeds in {time.monotonic() - began:.1f} s, {failed_count} failed")
            return 1 if failed_count else 0
        try:
            counts = run_rounds(options.rounds, options.seed, options.busy, options.mac)
        except Failed as failed:
            print(f"FAILED: {failed}")
            seed = str(failed).split()[1].rstrip(",")
            flags = " --busy" * options.busy + " --mac" * options.mac
            print(f"again: python -m tests.sim.log --seed {seed} --rounds 1{flags}")
            if failed.__cause__ is not None:
                raise
            return 1
    for what, count in sorted(counts.items()):
        print(f"{count:8}  {what}")
    print(f"no violation in {counts['rounds']} rounds from seed {options.seed}, {time.monotonic() - began:.1f} s")
    return 0


if __name__ == "__main__":
    sys.exit(main())
