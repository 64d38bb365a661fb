"""Measures values with schemas, single controls and waits, as CPU time relative to a peer. Linux only.

    python -m compat.bench.everyday [PATTERN...] [--before CHECKOUT] [--scale 0.1] [--rounds 3]

klamm, its peer and the version of --before take turns, after a small round that warms them. A figure is the median of
the rounds. Some rows need kcat, and `spring-reset` needs Maven.

- A control counts the test's process, which contains the broker. So its peer counts a klamm broker too.
- A command counts only itself, with its startup, and so does its peer.
- `serializers.*` converts from and to dicts on both sides, so for Protobuf the peer also uses `json_format`.
- `waiting.*` counts one second of waiting, without the first read of the topic.
- `loop-fault` counts a broker that has a fault rule for another topic.
- `spring-reset` is the elapsed time of one test, and has no peer.
"""

from __future__ import annotations

import argparse
import os
import sys
from collections.abc import Sequence
from contextlib import ExitStack
from fnmatch import fnmatchcase
from pathlib import Path
from statistics import median
from typing import Final

from compat.bench import measure
from compat.bench.everyday.installation import Installation
from compat.bench.everyday.rows import ROWS, Row
from compat.bench.everyday.spring_reset import GOAL_S, spring_test_s
from compat.harness.kafka_jars import ROOT

_SPRING: Final = "spring-reset"
_NAMES: Final = (*ROWS, _SPRING)
_WARM_UP_SIZE: Final = 100


def _cells(row: Row, versions: Sequence[Installation], size: int, rounds: int) -> list[str]:
    if row.warms_up:
        for each in versions:
            row.measure(each, min(size, _WARM_UP_SIZE))
    turns = [[row.measure(each, size) for each in versions] for _ in range(rounds)]
    cells = []
    for pairs in zip(*turns, strict=True):
        own_s, peer_s = map(median, zip(*pairs, strict=True))
        cells.append(f"{own_s:.3f} s / {peer_s:.3f} s = {own_s / peer_s:.2f}")
    return cells


def _print_row(*cells: object) -> None:
    print("|", " | ".join(map(str, cells)), "|", flush=True)


def main(arguments: Sequence[str] | None = None) -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("patterns", nargs="*", metavar="PATTERN", help=f"names, with * for any: {', '.join(_NAMES)}")
    parser.add_argument("--before", type=Path, metavar="CHECKOUT", help="another version, which has its own .venv")
    parser.add_argument("--scale", type=float, default=1, help="a factor for the sizes")
    parser.add_argument("--rounds", type=int, default=3, help="the counted rounds (default: 3)")
    options = parser.parse_args(arguments)
    names = [name for name in _NAMES if any(fnmatchcase(name, each) for each in options.patterns or ["*"])]
    if not names:
        parser.error(f"no row is named {options.patterns[0]}")
    for name in "PYTHONDONTWRITEBYTECODE", "PYTHONUNBUFFERED":  # users have cached bytecode and buffered output
        os.environ.pop(name, None)
    print(f"Other processes use {measure.busy_cores():.2f} cores.\n")
    with ExitStack() as stack:
        versions = [Installation(ROOT, Path(sys.executable), stack)]
        if before := options.before and options.before.resolve():
            versions.insert(0, Installation(before, before / ".venv/bin/python", stack))
        titles = ["Work", "Records", "Peer", *(["Before"] if before else []), "klamm / peer", "Goal"]
        _print_row(*titles)
        _print_row(*["---"] * len(titles))
        for name in names:
            if name == _SPRING:
                _print_row(name, 1, "", *(f"{spring_test_s(each):.2f} s" for each in versions), f"{GOAL_S} s")
            else:
                row = ROWS[name]
                size = max(round(row.size * options.scale), 2)
                _print_row(name, f"{size:,}", row.peer, *_cells(row, versions, size, options.rounds), row.goal)


if __name__ == "__main__":
    main()
