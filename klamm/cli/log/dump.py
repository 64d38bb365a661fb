"""`klamm log dump`: prints the contents of data files as text or JSON, like `kafka-dump-log`."""

from __future__ import annotations

import argparse
import json
import sys
from collections.abc import Iterable
from fnmatch import fnmatchcase
from typing import TYPE_CHECKING, Final

from klamm.system.paths import absolute, link_ends
from klamm.system.plain_text import plain

if TYPE_CHECKING:
    from klamm.log.disk.disk import Disk
    from klamm.log.tools.dump.data_files import DataFile
    from klamm.log.tools.dump.facts import DumpOptions

_EPILOG = """\
PATH is a file, the directory of a partition, or a data directory. A broker may be running on it.
Records of internal topics are always decoded; the directory's name selects the decoder. Records of other
topics need --print-data-log. The options have the names of kafka-dump-log.

exit status: 0 no damage, 1 damage, 2 a path cannot be read

examples:
  klamm log dump data/orders-0                           headers of all batches, indexes, checkpoints
  klamm log dump --print-data-log data/orders-0/*.log    records, too
  klamm log dump --json data/__consumer_offsets-7 | jq 'select(.fact == "record") | .key.data'"""

_DECODERS: Final = ("offsets", "transaction-log", "cluster-metadata", "share-group-state", "remote-log-metadata")


def add_arguments(parser: argparse.ArgumentParser) -> None:
    parser.epilog = _EPILOG
    parser.add_argument("paths", nargs="*", metavar="PATH", help="a file or a directory")
    parser.add_argument("--files", metavar="A,B,...", help="more files, separated by commas")
    parser.add_argument(
        "--json", action="store_true", help="print one JSON object per line (see docs/reference/log-tools.md)"
    )
    what = parser.add_argument_group("segments")
    what.add_argument("--deep-iteration", action="store_true", help="show records, not only batches")
    what.add_argument("--print-data-log", action="store_true", help="show records with keys and values")
    what.add_argument("--skip-record-metadata", action="store_true", help="show only the key and value of records")
    what.add_argument("--max-bytes", type=int, metavar="SIZE", help="read only the first SIZE bytes of each segment")
    decoders = parser.add_argument_group(
        "decoders (default: selected by the name of the directory)"
    ).add_mutually_exclusive_group()
    for name in _DECODERS:
        topic = f"__{name.replace('-', '_')}" if name != "offsets" else "__consumer_offsets"
        topic = {"__transaction_log": "__transaction_state"}.get(topic, topic)
        decoders.add_argument(
            f"--{name}-decoder", dest="decoder", action="store_const", const=name, help=f"decode records of {topic}"
        )
    decoders.add_argument(
        "--string-decoder", dest="decoder", action="store_const", const="string", help="show keys and values as text"
    )
    decoders.add_argument("--no-decoder", dest="is_guessed", action="store_false", help="do not decode internal topics")
    for side in ("key", "value"):
        parser.add_argument(
            f"--{side}-decoder-class", metavar="CLASS", help="only Kafka's StringDecoder; same as --string-decoder"
        )
    indexes = parser.add_argument_group("indexes")
    indexes.add_argument(
        "--index-sanity-check", action="store_true", help="only run the checks that Kafka runs at startup"
    )
    indexes.add_argument("--verify-index-only", action="store_true", help="show only errors, not the entries")


def run(args: argparse.Namespace) -> int:
    from klamm.cli.log.lines import fact_lines
    from klamm.cli.progress import progress_bar
    from klamm.log.disk.disk import ReadOnlyDisk
    from klamm.log.tools.dump.dumping import dump
    from klamm.log.tools.dump.facts import is_damage

    disk = ReadOnlyDisk()
    paths = [*args.paths, *(args.files.split(",") if args.files else ())]
    if not paths:
        return _error("give at least one file or directory")
    for side in (args.key_decoder_class, args.value_decoder_class):
        if side is not None:
            if side.rpartition(".")[2] != "StringDecoder":
                return _error(f"{side} is not supported: use StringDecoder")
            args.decoder = args.decoder or "string"
    files, status = _files(disk, paths)
    total = sum(_size(disk, file) for file in files)
    with progress_bar("reading", total, not sys.stdout.isatty()) as progress:
        options = _options(args, progress)
        for file in files:
            try:
                for fact in dump(disk, file, options):
                    if is_damage(fact):
                        status = max(status, 1)
                    if args.json:
                        sys.stdout.write(json.dumps(fact, separators=(",", ":"), ensure_ascii=False) + "\n")
                    else:
                        sys.stdout.writelines(f"{line}\n" for line in fact_lines(fact))
            except FileNotFoundError:
                continue  # a running broker has deleted it
            except BrokenPipeError:
                raise  # the reader has closed the pipe, like `| head`
            except OSError as error:
                status = _error(f"{file.path}: {error.strerror or error}")
    sys.stdout.flush()
    return status


def _options(args: argparse.Namespace, progress: object) -> DumpOptions:
    from klamm.log.tools.dump.facts import DumpOptions

    return DumpOptions(
        decoder=args.decoder,
        is_decoder_guessed=args.is_guessed,
        deep_iteration=args.deep_iteration,
        print_data_log=args.print_data_log,
        skip_record_metadata=args.skip_record_metadata,
        verify_index_only=args.verify_index_only,
        index_sanity_check=args.index_sanity_check,
        max_bytes=args.max_bytes,
        progress=progress,  # type: ignore[arg-type]
    )


def _files(disk: Disk, paths: Iterable[str]) -> tuple[list[DataFile], int]:
    """Return the data files under `paths`, and an exit status that is 2 if a path was invalid."""
    from klamm.cli.log.verify import print_warning
    from klamm.log.tools.dump.data_files import PARTITION_METADATA, data_file, find_files, unwritten_files
    from klamm.log.tools.lost_segments import LostSegments

    lost = LostSegments(disk, print_warning)

    def unwritten_beside(path: str) -> list[DataFile]:
        directory = path.rpartition("/")[0]
        found = unwritten_files(disk, directory)
        return [] if found and any(map(lost.had_records, link_ends(directory))) else found

    def unwritten_named(path: str) -> list[DataFile]:
        pattern = path.rpartition("/")[2]  # a shell passes `*.log` on if no file matches it
        return [each for each in unwritten_beside(path) if fnmatchcase(each.path.rpartition("/")[2], pattern)]

    files: list[DataFile] = []
    status = 0
    for argument in paths:
        path = absolute(argument)
        try:
            if disk.is_directory(path):
                for each in (contained := find_files(disk, path)):
                    files.append(each)
                    files += unwritten_beside(each.path) if each.kind == PARTITION_METADATA else ()
                if not contained:
                    status = _error(f"{argument}: no Kafka files in this directory")
            elif not disk.exists(path):
                files += (named := unwritten_named(path))
                if not named:
                    status = _error(f"{argument}: no such file or directory")
            elif (file := data_file(path)) is not None:
                files.append(file)
            else:
                status = _error(f"{argument}: not the name of a Kafka file, such as 00000000000000000000.log")
        except OSError as error:
            status = _error(f"{argument}: {error.strerror or error}")
    return files, status


def _size(disk: Disk, file: DataFile) -> int:
    try:
        return disk.size(file.path)
    except FileNotFoundError:
        return 0


def _error(message: str) -> int:
    print(f"klamm: {plain(message)}", file=sys.stderr)
    return 2
