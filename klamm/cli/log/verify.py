"""`klamm log verify`: checks the files of data directories or partitions, and their consistency."""

from __future__ import annotations

import argparse
import errno
import json
import sys
from collections.abc import Callable, Sequence
from typing import TYPE_CHECKING

from klamm.system.humanize import counted
from klamm.system.paths import absolute, link_ends
from klamm.system.plain_text import plain

if TYPE_CHECKING:
    from klamm.log.disk.disk import Disk, ReadOnlyDisk
    from klamm.log.tools.verify.directory_check import DirectoryChecked
    from klamm.log.tools.verify.findings import Finding
    from klamm.metadata.storage_check import StorageChecked

_EPILOG = """\
DIR is a data directory or the directory of one partition. Give all data directories of a node, so that each
is compared with the metadata. Nothing is changed or locked, and a running broker can use the directories.

Checks the format, CRC and order of all batches (with --deep also every record), and looks for lost segments;
compares indexes, aborted transactions, producer snapshots and leader epochs with the log; checks checkpoints,
meta.properties, quorum-state, the metadata log and its snapshots; and compares the partitions with the metadata.

With --json, a finding has severity (error, warning or info), code, file, message, offset, position, and recovery,
which is what the next startup does.

exit status: 0 no errors or warnings, 1 errors or warnings,
             2 DIR is unreadable, or is the directory of a cluster or node

examples:
  klamm log verify data
  klamm log verify --deep --json data1 data2 | jq 'select(.severity == "error")'"""


def add_arguments(parser: argparse.ArgumentParser) -> None:
    parser.epilog = _EPILOG
    parser.add_argument(
        "directories", nargs="+", metavar="DIR", help="a data directory, or the directory of a partition"
    )
    parser.add_argument("--deep", action="store_true", help="decompress every batch and check every record")
    parser.add_argument("--json", action="store_true", help="print one JSON object per finding, then a summary")
    parser.add_argument("--quiet", action="store_true", help="show only errors and warnings, no notes")


def run(args: argparse.Namespace) -> int:
    from klamm.cli.progress import progress_bar
    from klamm.log.disk.disk import ReadOnlyDisk
    from klamm.log.tools.verify.findings import INFO, SEVERITIES

    disk = ReadOnlyDisk()
    counts = dict.fromkeys(SEVERITIES, 0)

    unwritten_indexes: list[Finding] = []

    def report(finding: Finding) -> None:
        if finding.code == "missing_index" and finding.severity == INFO and not args.json:
            unwritten_indexes.append(finding)  # a healthy running broker has two for each partition
            return
        counts[finding.severity] += 1
        if args.quiet and finding.severity == INFO:
            return
        if args.json:
            print(json.dumps({"fact": "finding", **finding.as_json()}, ensure_ascii=False))
        else:
            print("\n".join(finding_lines(finding)))

    paths = [absolute(path) for path in args.directories]
    try:
        reject_cluster_directories(disk, paths)
        total = sum(size_of(disk, path) for path in paths)
        with progress_bar("checking", total, not sys.stdout.isatty()) as progress:
            checked, _ = check(disk, paths, report, args.deep, progress)
    except BrokenPipeError:
        raise  # the reader has closed the pipe, like `| head`
    except OSError as error:
        print(f"klamm: {error.filename or ''}: {error.strerror or error}", file=sys.stderr)
        return 2
    if unwritten_indexes:
        counts[INFO] += 1
    if unwritten_indexes and not args.quiet:
        print("\n".join(finding_lines(_summary_of_indexes(unwritten_indexes))))
    partitions = sum(len(directory.partitions) for directory in checked)
    if args.json:
        print(json.dumps({"fact": "summary", "partitions": partitions, "bytes": total, **counts}))
    else:
        totals = ", ".join(counted(count, name) for name, count in counts.items())
        print(f"{counted(partitions, 'partition')}, {total} bytes: {totals.replace('info', 'note')}")
    return 1 if counts["error"] or counts["warning"] else 0


def _summary_of_indexes(findings: Sequence[Finding]) -> Finding:
    others = f" and {len(findings) - 1} more are" if len(findings) > 1 else " is"
    return findings[0]._replace(message=f"this index{others} not written yet, which is normal until a clean shutdown")


def reject_cluster_directories(disk: Disk, paths: Sequence[str]) -> None:
    """Raise OSError if a path is the directory of a cluster or of a node, instead of a data directory inside it.

    Without this check, `node-1` would be read as partition 1 of the topic "node".
    """
    from klamm.launch.directories import LOG_DIRECTORY
    from klamm.launch.plan import nodes_in
    from klamm.log.dirs import meta_properties
    from klamm.log.dirs.scan import has_segment
    from klamm.log.partition import partition_metadata
    from klamm.log.tools.verify.directory_check import is_data_directory

    def is_formatted(directory: str) -> bool:
        return disk.exists(f"{directory}/{meta_properties.FILE}")

    for path in paths:
        if is_formatted(path) or disk.exists(f"{path}/{partition_metadata.FILE}"):
            continue
        if is_data_directory(disk, path):
            nodes = [f"{path}/{name}" for name in nodes_in(path)]
        else:
            is_named_node = path.rpartition("/")[2].rpartition("-")[0] == "node"
            nodes = [path] if is_named_node and not has_segment(disk, path) else []
        for node in nodes:
            inner = node if is_formatted(node) else f"{node}/{LOG_DIRECTORY}"
            if disk.is_directory(inner):
                owner = "node" if node == path else "cluster"
                message = f"this is the directory of a {owner}: give a data directory, such as {inner}"
                raise OSError(errno.EINVAL, message, path)


def print_warning(message: str) -> None:
    print(f"klamm: warning: {plain(message)}", file=sys.stderr)


def check(
    disk: ReadOnlyDisk,
    paths: Sequence[str],
    report: Callable[[Finding], None],
    is_deep: bool,
    progress: Callable[[int], None] | None = None,
    *,
    has_lock: bool = False,
    warn: Callable[[str], None] = print_warning,
) -> tuple[list[DirectoryChecked], StorageChecked | None]:
    """Check each path. Raises OSError.

    A data directory is also checked against its metadata. A partition is checked with the checkpoints of its data
    directory, if it is in one.
    """
    from klamm.log.disk.log_dir import LOCK
    from klamm.log.tools.lost_segments import LostSegments
    from klamm.log.tools.verify import directory_check
    from klamm.log.tools.verify.partition_check import PartitionSettings, check_partition
    from klamm.metadata.storage_check import check_offset_gaps, check_storage

    def is_in_use(log_directory: str) -> bool:
        lock = f"{log_directory}/{LOCK}"
        # Do not open a lock file that this process has locked, because closing it would release the lock.
        return not has_lock and disk.exists(lock) and disk.is_locked(lock)

    lost = LostSegments(disk, warn)
    whole: list[DirectoryChecked] = []
    partial: list[DirectoryChecked] = []
    names_by_home: dict[str, set[str]] = {}
    for path in paths:
        if directory_check.is_data_directory(disk, path):
            whole.append(
                directory_check.check_directory(
                    disk, path, report, is_running=is_in_use(path), is_deep=is_deep, progress=progress
                )
            )
        elif (served := _in_data_directory(disk, path)) is not None:
            home, _, name = served.rpartition("/")
            names_by_home.setdefault(home, set()).add(name)
        else:
            parent, _, name = path.rpartition("/")
            is_lost = any(lost.is_lost(each) and not is_in_use(each.rpartition("/")[0]) for each in link_ends(path))
            settings = PartitionSettings(is_deep=is_deep, progress=progress, has_lost_segments=is_lost, is_alone=True)
            partitions = {name: check_partition(disk, path, settings, report)}
            partial.append(directory_check.DirectoryChecked(parent, partitions=partitions, is_partial=True))
    for home, names in names_by_home.items():
        if home not in paths:  # a second repair of a partition would use an outdated check
            checked = directory_check.check_some_partitions(
                disk,
                home,
                sorted(names),
                report,
                is_lost=lost.is_lost,
                is_running=is_in_use(home),
                is_deep=is_deep,
                progress=progress,
            )
            partial.append(checked)
    storage = check_storage(disk, whole, report) if whole else None
    for directory in (*whole, *partial):
        check_offset_gaps(disk, directory, storage, report)
    return [*whole, *partial], storage


def _in_data_directory(disk: ReadOnlyDisk, path: str) -> str | None:
    """Return the path under which a broker serves a partition directory, or None if it is in no data directory."""
    from klamm.log.dirs import meta_properties
    from klamm.log.tools.dump.data_files import partition_name

    for each in (path, *link_ends(path)):
        name = partition_name(each)
        if name is not None and name.state is None and disk.exists(f"{each.rpartition('/')[0]}/{meta_properties.FILE}"):
            return each
    return None


def size_of(disk: ReadOnlyDisk, path: str) -> int:
    """Return the total size of the segments under a directory, for the progress bar. Raises OSError."""
    total = 0
    for name in disk.list_directory(path):
        inner = f"{path}/{name}"
        if disk.is_directory(inner):
            total += size_of(disk, inner)
        elif name.endswith(".log"):
            try:
                total += disk.size(inner)
            except FileNotFoundError:
                continue
    return total


def finding_lines(finding: Finding) -> list[str]:
    """Format a finding as two lines: the problem, and what a broker would do about it at startup."""
    where = finding.file
    if finding.position is not None:
        where += f" at byte {finding.position}"
    if finding.offset is not None:
        where += f" (offset {finding.offset})"
    name = {"error": "ERROR", "warning": "warning", "info": "note"}[finding.severity]
    problem = f"{name}: {where}: {finding.message} [{finding.code}]"
    return [plain(problem), plain(f"    at the next start: {finding.recovery}")]
