"""Compare klamm with Kafka on seeded random sequences of requests. Starts both, and needs Java 17 and Maven."""

from __future__ import annotations

import argparse
import sys
import time
from collections import Counter
from typing import Final

from compat.kit.differential.sequences.running import KINDS, play_all, play_with_restarts
from compat.kit.differential.sequences.sides import started

_SEQUENCES_PER_RESTART: Final = 50


def main() -> int:
    parser = argparse.ArgumentParser(prog="python -m compat.kit.differential.sequences", description=__doc__)
    parser.add_argument("--kind", action="append", choices=list(KINDS), help="can be repeated (default: all)")
    parser.add_argument("--seed", type=int, default=0, help="the first seed (default: 0)")
    parser.add_argument("--count", type=int, default=1, help="the number of seeds for each kind (default: 1)")
    parser.add_argument(
        "--steps", type=int, default=30, help="how many steps to print before a difference (default: 30)"
    )
    parser.add_argument("--jobs", type=int, default=4, help="sequences at a time (default: 4)")
    parser.add_argument(
        "--restarts", action="store_true", help="restart both servers during each sequence, with SIGKILL and SIGTERM"
    )
    parser.add_argument("--klamm", metavar="COMMAND", help="the klamm command of another installation")
    options = parser.parse_args()
    if min(options.count, options.jobs) < 1 or options.steps < 0:
        parser.error("--count and --jobs must be at least 1, and --steps at least 0")
    has_failed = False
    seeds = range(options.seed, options.seed + options.count)
    pair_count = min(options.count, _SEQUENCES_PER_RESTART) if options.restarts else options.jobs
    flags = " --restarts" if options.restarts else ""
    for kind in dict.fromkeys(options.kind or KINDS):
        with started(pair_count, options.klamm, has_restarts=options.restarts) as servers:
            began, compared, different, undecided = time.monotonic(), 0, 0, Counter[str]()
            if options.restarts:
                outcomes = play_with_restarts(servers, kind, seeds, options.jobs)
            else:
                outcomes = play_all(servers, kind, seeds)
            for seed, outcome in outcomes:
                compared += outcome.compared
                undecided.update(filter(None, [outcome.undecided]))
                if outcome.difference:
                    different += 1
                    steps = "".join(f"    {step}\n" for step in outcome.steps[::-1][: options.steps][::-1])
                    print(f"--kind {kind} --seed {seed}{flags}\n{steps}{outcome.difference}\n", flush=True)
        has_failed |= bool(different) or not compared
        seconds = time.monotonic() - began
        print(f"{kind}: {options.count} sequences, {compared} comparisons, {different} differences, {seconds:.0f} s")
        for reason, count in undecided.items():
            print(f"  {count} ended early: {reason}")
        sys.stdout.flush()
    return int(has_failed)


if __name__ == "__main__":
    sys.exit(main())
