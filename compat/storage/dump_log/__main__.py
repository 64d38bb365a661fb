"""Compares `klamm log dump` with kafka-dump-log on new directories.

python -m compat.storage.dump_log [--damaged N] [--seed N] [--keep DIR]
"""

from __future__ import annotations

import argparse
import shutil
import sys
import tempfile
import time
from pathlib import Path

from compat.clients.java.tools import Cli, Tools
from compat.harness.connection import GROUP, alter
from compat.harness.counts import at_least_one
from compat.storage.builder import Builder
from compat.storage.directory import SharedDirectory
from compat.storage.dump_log.damaging import damaged_copy
from compat.storage.dump_log.run import Report, compare_directory


def make_directories(
    tools: Tools, directory: Path, seed: int, size: int = 1, is_short: bool = False
) -> dict[str, Path]:
    """Data directories of both brokers, killed and stopped cleanly, by name."""
    directories = {}
    for kind in ("kafka", "klamm"):
        place = SharedDirectory(directory / kind)
        builder = Builder(place, seed, size, is_text=True)
        broker = builder.make(kind, lives=1 if is_short else 2)
        try:
            _share(Cli(tools, place.bootstrap), place)
            broker.kill()
            directories[f"{kind}, killed"] = place.copy(f"{kind}-killed").data_dir
            broker = place.start(kind)
            builder.fill()
            broker.stop()
        finally:
            broker.kill()
        directories[f"{kind}, stopped"] = place.data_dir
    return directories


def _share(cli: Cli, place: SharedDirectory) -> None:
    """A share group reads and acknowledges records, so that its coordinator writes its state."""
    alter(place.bootstrap, "sharers", {"share.auto.offset.reset": "earliest"}, GROUP)
    cli.ok("kafka-console-share-consumer", "--topic", "small.index", "--group", "sharers", "--max-messages", 10)


def compare_damaged(tools: Tools, directory: Path, seeds: range, report: Report) -> list[str]:
    """Compare damaged copies; gives what was done to those that differ."""
    differing = []
    for seed in seeds:
        copied = Path(tempfile.mkdtemp(prefix="dump-log-damaged-"))
        try:
            before = len(report.differences)
            what = damaged_copy(directory, copied, seed)
            compare_directory(tools, copied, report, is_damaged=True)
            if len(report.differences) > before:
                differing.append(what)
        finally:
            shutil.rmtree(copied)
    return differing


def main() -> int:
    parser = argparse.ArgumentParser(prog="python -m compat.storage.dump_log", description=__doc__)
    parser.add_argument("--seed", type=int, default=1, help="of the data and of the damage (default: 1)")
    parser.add_argument("--size", type=at_least_one, default=1, help="scales the numbers of records (default: 1)")
    parser.add_argument("--damaged", type=int, default=200, help="number of damaged copies (default: 200)")
    parser.add_argument("--keep", type=Path, metavar="DIR", help="make the directories here and leave them")
    args = parser.parse_args()
    if args.keep and args.keep.exists() and (args.keep.is_file() or any(args.keep.iterdir())):
        parser.error(f"--keep {args.keep} must be a new or empty directory")
    place = args.keep or Path(tempfile.mkdtemp(prefix="dump-log-"))
    place.mkdir(parents=True, exist_ok=True)
    tools = Tools(place)
    count = 0
    try:
        directories = make_directories(tools, place, args.seed, args.size)
        for name, directory in directories.items():
            report, began = Report(), time.monotonic()
            compare_directory(tools, directory, report)
            print(f"{name} ({time.monotonic() - began:.1f} s): {report}", flush=True)
            count += len(report.differences) + report.invalid
        for name in ("kafka, stopped", "klamm, stopped"):
            report, began = Report(), time.monotonic()
            seeds = range(args.seed * 1000, args.seed * 1000 + args.damaged // 2)
            differing = compare_damaged(tools, directories[name], seeds, report)
            print(f"{len(seeds)} damaged copies of {name} ({time.monotonic() - began:.1f} s): {report}", flush=True)
            for line in differing:
                print(f"  {line}")
            count += len(report.differences)
    finally:
        tools.close()
        if args.keep is None:
            shutil.rmtree(place, ignore_errors=True)
    return 1 if count else 0


if __name__ == "__main__":
    sys.exit(main())
