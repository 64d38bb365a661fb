"""Measures values with schemas, single controls and waits, as CPU time relative to a peer. Linux only.

    python -m compat.bench.everyday [PATTERN...] [--before CHECKOUT] [--publish]

klamm, its peer and the version of --before take turns, after a small round that warms them. Some rows need kcat, and
`spring-reset` needs Maven. `separate_runs.py` says what each row counts.
"""

from __future__ import annotations

import argparse
import json
import math
import os
import sys
import time
from collections.abc import Sequence
from contextlib import ExitStack
from fnmatch import fnmatchcase
from pathlib import Path
from statistics import median
from typing import Final

from compat.bench import measure, separate_runs
from compat.bench.everyday.installation import Installation
from compat.bench.everyday.rows import ROWS
from compat.bench.everyday.spring_reset import GOAL_S, spring_test_s
from compat.bench.separate_runs import Everyday, EverydayRow
from compat.harness.kafka_jars import ROOT
from klamm import __version__

_SPRING: Final = "spring-reset"
_NAMES: Final = (*ROWS, _SPRING)
_WARM_UP_SIZE: Final = 100


def _measured(name: str, versions: Sequence[Installation], scale: float, rounds: int) -> EverydayRow:
    """Measure a row. `versions` has this checkout, and then perhaps an earlier one."""
    if name == _SPRING:
        size, peer, goal = 1, "", GOAL_S
        results = [[spring_test_s(each)] for each in reversed(versions)][::-1]  # this one's jars stay installed
    else:
        row = ROWS[name]
        size, peer, goal = max(round(row.size * scale), 2), row.peer, row.goal
        for each in versions if row.warms_up else ():
            row.measure(each, min(size, _WARM_UP_SIZE))
        turns = [[row.measure(each, size) for each in versions] for _ in range(rounds)]
        results = [[median(side) for side in zip(*pairs, strict=True)] for pairs in zip(*turns, strict=True)]
    seconds, *earlier = ([round(each, 4) for each in result] for result in results)
    before = earlier[0] if earlier and not math.isnan(earlier[0][0]) else []
    return EverydayRow(name=name, size=size, peer=peer, goal=goal, seconds=seconds, before=before)


def _comparison(row: EverydayRow) -> str:
    """Format the cells with the earlier version's result and the goal."""
    before = row["before"]
    earlier = "" if not before else f"{before[0] / before[1]:.2f}" if row["peer"] else f"{before[0]:.2f} s"
    return f" {earlier} | {row['goal']:g}{'' if row['peer'] else ' s'} |"


def main(arguments: Sequence[str] | None = None) -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    add = parser.add_argument
    add("patterns", nargs="*", metavar="PATTERN", help=f"names, with * for any: {', '.join(_NAMES)}")
    add("--before", type=Path, metavar="CHECKOUT", help="another version, which has its own .venv")
    add("--scale", type=float, default=1, help="a factor for the sizes")
    add("--rounds", type=int, default=3, help="the counted rounds (default: 3)")
    add("--publish", action="store_true", help="store the results, which `python -m tools.docs` puts into the manual")
    options = parser.parse_args(arguments)
    names = [name for name in _NAMES if any(fnmatchcase(name, each) for each in options.patterns or ["*"])]
    if not names:
        parser.error(f"no row is named {options.patterns[0]}")
    busy_before = measure.busy_cores()
    print(f"Other processes use {busy_before:.2f} cores.\n")
    print(f"{separate_runs.EVERYDAY_HEADER} Before | Goal |\n|{' --- |' * 8}")
    rows = []
    with ExitStack() as stack:
        versions = [Installation(ROOT, Path(sys.executable), stack)]
        if before := options.before and options.before.resolve():
            versions.append(Installation(before, before / ".venv/bin/python", stack))
        for name in names:
            rows.append(row := _measured(name, versions, options.scale, options.rounds))
            print(separate_runs.everyday_line(row) + _comparison(row), flush=True)
    if options.publish:
        busy_cores = round(max(busy_before, measure.busy_cores()), 2)
        run = Everyday(
            date=time.strftime("%Y-%m-%d"), version=__version__, cores=os.cpu_count(), busy_cores=busy_cores, rows=rows
        )
        separate_runs.EVERYDAY.write_text(json.dumps(run, indent=1) + "\n", encoding="utf-8")


if __name__ == "__main__":
    for variable in "PYTHONDONTWRITEBYTECODE", "PYTHONUNBUFFERED":  # users have cached bytecode and buffered output
        os.environ.pop(variable, None)
    main()
