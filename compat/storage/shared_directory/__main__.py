"""`python -m compat.storage.shared_directory` runs klamm and real Kafka in turns on one data directory.

In one scenario Kafka creates the directory, and in the other klamm does. If the brokers return different data or a file
is invalid, it exits with status 1 and keeps the directory.
"""

from __future__ import annotations

import argparse
import sys
import tempfile
from pathlib import Path

from compat.clients.java.tools import Tools
from compat.harness.counts import at_least_one
from compat.storage.shared_directory.scenario import Row, Scenario, Turn, run_scenario

_HEAD = ("life", "facts", "differ", "files", "batches", "faults", "seconds")


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--first", choices=["kafka", "klamm", "both"], default="both", help="who makes the data")
    parser.add_argument("--turns", type=int, default=4, help="lives in turns after the first ones")
    parser.add_argument("--size", type=at_least_one, default=2, help="scales the numbers of records")
    parser.add_argument("--seed", type=int, default=1)
    options = parser.parse_args()
    print(_line(_HEAD), flush=True)
    good = True
    with tempfile.TemporaryDirectory(prefix="shared-directory-tools-") as scratch:
        tools = Tools(Path(scratch))
        try:
            for first in ("kafka", "klamm") if options.first == "both" else (options.first,):
                for kill in (False, True):
                    good &= _scenario(tools, first, kill, options)
        finally:
            tools.close()
    return 0 if good else 1


def _scenario(tools: Tools, first: str, kill: bool, options: argparse.Namespace) -> bool:
    directory = Path(tempfile.mkdtemp(prefix="shared-directory-"))
    scenario = Scenario(directory / "place", tools, options.seed, options.size)
    other = {"kafka": "klamm", "klamm": "kafka"}
    turns = [Turn(other[first] if n % 2 == 0 else first, n % 4 in (1, 2)) for n in range(options.turns)]
    good = run_scenario(scenario, first, kill, turns, _show)
    if good:
        scenario.place.remove()
        directory.rmdir()
    else:
        print(f"the directory is {directory}", file=sys.stderr)
    return good


def _show(row: Row) -> None:
    cells = (row.life, row.facts, len(row.differences), row.files, row.batches, len(row.faults), f"{row.seconds:.1f}")
    print(_line(cells), flush=True)
    for line in [*row.differences[:20], *row.faults[:20]]:
        print(f"    {line}", flush=True)


def _line(cells: tuple[object, ...]) -> str:
    first, *rest = cells
    return f"{first!s:28}" + "".join(f"{cell!s:>9}" for cell in rest)


if __name__ == "__main__":
    sys.exit(main())
