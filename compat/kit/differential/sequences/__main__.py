"""Compare klamm with Kafka on seeded random sequences of requests. Starts both, and needs Java 17 and Maven."""

from __future__ import annotations

import argparse
import sys
import time
from collections import Counter

from compat.kit.differential.sequences.running import KINDS, play_all
from compat.kit.differential.sequences.sides import started


def main() -> int:
    parser = argparse.ArgumentParser(prog="python -m compat.differential.sequences", description=__doc__)
    parser.add_argument("--kind", action="append", choices=list(KINDS), help="can be repeated (default: all)")
    parser.add_argument("--seed", type=int, default=0, help="the first seed (default: 0)")
    parser.add_argument("--count", type=int, default=1, help="the number of seeds for each kind (default: 1)")
    parser.add_argument(
        "--steps", type=int, default=30, help="how many steps to print before a difference (default: 30)"
    )
    parser.add_argument("--jobs", type=int, default=4, help="sequences at a time (default: 4)")
    parser.add_argument("--klamm", metavar="COMMAND", help="the klamm command of another installation")
    options = parser.parse_args()
    if min(options.count, options.jobs) < 1 or options.steps < 0:
        parser.error("--count and --jobs must be at least 1, and --steps at least 0")
    has_failed = False
    for kind in dict.fromkeys(options.kind or KINDS):
        with started(options.jobs, options.klamm) as pairs:
            began, compared, different, undecided = time.monotonic(), 0, 0, Counter[str]()
            for seed, outcome in play_all(pairs, kind, range(options.seed, options.seed + options.count)):
                compared += outcome.compared
                undecided.update(filter(None, [outcome.undecided]))
                if outcome.difference:
                    different += 1
                    steps = "".join(f"    {step}\n" for step in outcome.steps[::-1][: options.steps][::-1])
                    print(f"--kind {kind} --seed {seed}\n{steps}{outcome.difference}\n", flush=True)
        has_failed |= bool(different) or not compared
        seconds = time.monotonic() - began
        print(f"{kind}: {options.count} sequences, {compared} comparisons, {different} differences, {seconds:.0f} s")
        for reason, count in undecided.items():
            print(f"  {count} ended early: {reason}")
        sys.stdout.flush()
    return int(has_failed)


if __name__ == "__main__":
    sys.exit(main())
