"""`klamm log repair`: repairs the data directories of a stopped broker. Damaged data is moved to quarantine files."""

from __future__ import annotations

import argparse
import json
import os
import sys
from collections.abc import Iterator, Sequence
from contextlib import ExitStack, contextmanager
from typing import TYPE_CHECKING

from klamm.system.humanize import counted
from klamm.system.paths import absolute, link_ends
from klamm.system.plain_text import plain

if TYPE_CHECKING:
    from klamm.log.disk.disk import ReadOnlyDisk, RealDisk
    from klamm.log.tools.repair.actions import Action, Actions
    from klamm.log.tools.verify.directory_check import DirectoryChecked
    from klamm.log.tools.verify.findings import Finding

_EPILOG = """\
DIR is a data directory or the directory of one partition. Give all data directories of a node. Stop its
broker first. Start with --dry-run, which shows all steps without changing anything.

Damaged bytes and the segments after them are moved to files in the same directory that end with .quarantine;
nothing is deleted. So the log ends before the first damage, as after a recovery. With --drop-damaged-batches
only the damaged bytes are moved; the batches after them stay, and the offsets have a gap. Indexes, aborted
transactions, producer snapshots and leader epochs are rebuilt from the batches. Checkpoints beyond the end of
a log are lowered. The report names the offsets that are lost. A transaction keeps its outcome; if that is lost
too, the transaction is aborted.

With --json, a step has action, file, message and quarantine. The action is move_bytes, move_file, cut, drop, rebuild,
write, lost, or leave for a problem that is not repaired. Lost records have first_offset and last_offset.

exit status: 0 everything is repaired, 1 something could not be repaired or an outcome is lost, 2 refused

examples:
  klamm log repair --dry-run data
  klamm log repair --drop-damaged-batches data/orders-0"""


def add_arguments(parser: argparse.ArgumentParser) -> None:
    parser.epilog = _EPILOG
    parser.add_argument(
        "directories", nargs="+", metavar="DIR", help="a data directory, or the directory of a partition"
    )
    parser.add_argument("--dry-run", action="store_true", help="show the steps without changing anything")
    parser.add_argument("--drop-damaged-batches", action="store_true", help="keep the batches after damage")
    parser.add_argument(
        "--cut-metadata", action="store_true", help="truncate the metadata log before damage in its middle"
    )
    parser.add_argument("--deep", action="store_true", help="also repair batches with unreadable records")
    parser.add_argument("--json", action="store_true", help="print each step as a JSON object")


def run(args: argparse.Namespace) -> int:
    from klamm.cli.log.verify import reject_cluster_directories
    from klamm.kproto.errors import KafkaError
    from klamm.log.disk.disk import LockedError, RealDisk

    paths = [absolute(path) for path in args.directories]
    disk = RealDisk()
    try:
        reject_cluster_directories(disk, paths)
        with _locked(disk, paths):
            return _repair(args, disk, paths)
    except LockedError as error:
        print(f"klamm: a running broker uses {error.filename}: stop it first", file=sys.stderr)
    except KafkaError as error:
        print(f"klamm: {plain(str(error.message))}", file=sys.stderr)
    except OSError as error:
        print(f"klamm: {error.filename or ''}: {error.strerror or error}", file=sys.stderr)
    return 2


@contextmanager
def _locked(disk: RealDisk, paths: Sequence[str]) -> Iterator[None]:
    """Lock all data directories inside the block, as a running broker does.

    Raises LockedError if one is already locked.
    """
    from klamm.log.dirs import meta_properties
    from klamm.log.disk.log_dir import LOCK
    from klamm.log.tools.verify.directory_check import is_data_directory

    with ExitStack() as held:
        homes = {path if is_data_directory(disk, path) else path.rpartition("/")[0] for path in paths}
        # A partition that is named through a link belongs to the data directory at the link's other end.
        parents = {each.rpartition("/")[0] for path in set(paths) - homes for each in link_ends(path)}
        homes |= {parent for parent in parents if disk.exists(f"{parent}/{meta_properties.FILE}")}
        for home in {os.path.realpath(home): home for home in sorted(homes)}.values():
            disk.list_directory(home)  # fails if it is missing, so that the lock does not create it
            lock = disk.lock(f"{home}/{LOCK}")
            held.callback(lock.release)
        yield


def _repair(args: argparse.Namespace, disk: RealDisk, paths: Sequence[str]) -> int:
    from klamm.cli.log.verify import check, finding_lines, print_warning, size_of
    from klamm.cli.progress import progress_bar
    from klamm.log.disk.disk import ReadOnlyDisk
    from klamm.log.tools.repair.actions import Actions
    from klamm.metadata.storage_repair import repair_storage
    from klamm.runtime.clock import StoppedClock
    from klamm.runtime.entropy import SystemEntropy

    reading = ReadOnlyDisk()
    findings: list[Finding] = []
    warnings: list[str] = []
    with progress_bar("checking", sum(size_of(reading, path) for path in paths)) as progress:
        directories, storage = check(
            reading, paths, findings.append, args.deep, progress, has_lock=True, warn=warnings.append
        )
    _require_checkpoints(reading, directories)  # its error has the same text as the warning
    for warning in warnings:
        print_warning(warning)
    bad = [finding for finding in findings if finding.severity != "info"]
    if not args.json:
        for finding in bad:
            print("\n".join(finding_lines(finding)))
    actions = Actions(disk, lambda action: _print_step(action, args.json, args.dry_run), args.dry_run)
    repair_storage(
        actions,
        directories,
        storage,
        StoppedClock(),
        SystemEntropy(),
        is_drop_wanted=args.drop_damaged_batches,
        is_metadata_cut_wanted=args.cut_metadata,
    )
    return _finish(args, reading, paths, actions, bad)


def _require_checkpoints(disk: ReadOnlyDisk, directories: Sequence[DirectoryChecked]) -> None:
    """Raise OSError if a partition without segments needs a repair, but its checkpoints are unreadable.

    The repair would create an empty segment, and startup could then no longer detect that segments were lost.
    """
    from klamm.log.tools.lost_segments import LostSegments

    lost = LostSegments(disk)
    for directory in directories:
        for name, partition in directory.partitions.items():
            if partition.needs_repair:
                for path in link_ends(f"{directory.path}/{name}"):
                    lost.is_lost(path)


def _finish(
    args: argparse.Namespace, reading: ReadOnlyDisk, paths: Sequence[str], actions: Actions, bad: list[Finding]
) -> int:
    """Verify the files again after the repair, and print the result. Returns the exit status."""
    from klamm.cli.log.verify import check, finding_lines

    left = bad
    if not args.dry_run:
        left = []
        check(reading, paths, left.append, args.deep, has_lock=True, warn=lambda _: None)
        left = [finding for finding in left if finding.severity != "info"]
    if args.json:
        summary = {"fact": "summary", "steps": actions.count, "dry_run": args.dry_run, "left": len(left)}
        print(json.dumps(summary | {"lost_outcomes": actions.lost_outcomes}))
    elif args.dry_run:
        print(f"{actions.count} steps needed; nothing was changed")
    else:
        for finding in left:
            print("\n".join(["left: " + finding_lines(finding)[0]]))
        print(f"{actions.count} steps done; {_result(actions, len(left))}")
    if actions.left or actions.lost_outcomes:
        return 1
    if args.dry_run:
        return 1 if bad and not actions.count else 0  # for example, not a data directory
    return 1 if left else 0


def _result(actions: Actions, findings_left: int) -> str:
    problems = []
    if findings_left:
        problems.append(f"{findings_left} findings left")
    elif actions.left:
        problems.append("not everything is repaired")
    if actions.lost_outcomes:
        problems.append(f"the outcome of {counted(actions.lost_outcomes, 'transaction')} is lost")
    return "; ".join(problems) or "everything is repaired"


_WORDS = {
    "move_bytes": "move",
    "move_file": "move",
    "cut": "truncate",
    "drop": "remove",
    "rebuild": "rebuild",
    "write": "write",
    "lost": "LOST",
    "leave": "NOT REPAIRED",
}


def _print_step(action: Action, is_json: bool, is_dry_run: bool) -> None:
    if is_json:
        print(json.dumps({"fact": "step", "dry_run": is_dry_run, **action.as_json()}, ensure_ascii=False))
        return
    prefix = "would " if is_dry_run and action.action != "lost" else ""
    print(plain(f"{prefix}{_WORDS[action.action]}: {action.file}: {action.message}"))
    if action.quarantine is not None:
        print(f"    to {action.quarantine}")
