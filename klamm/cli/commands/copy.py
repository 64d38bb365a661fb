"""`klamm copy`: sends the records of one topic to another."""

from __future__ import annotations

import argparse
import json
from typing import TYPE_CHECKING, Any, Final

from klamm.cli.allowing import add_allow_argument
from klamm.cli.commands.filtering import FILTERS, add_filter_argument, open_schemas, selection_of
from klamm.cli.commands.own_registry import OwnRegistry
from klamm.cli.commands.parts import (
    EXIT_STATUS,
    POSITIONS,
    add_command,
    add_registry_argument,
    count,
    not_empty,
    now_ms,
    partition_numbers,
    position,
    print_table,
)
from klamm.cli.commands.parts import run as run
from klamm.cli.commands.produce import PARTITIONER_HELP
from klamm.cli.commands.proto_options import add_proto_arguments, has_proto_files, refuse_unused_options
from klamm.cli.connecting import report
from klamm.cli.progress import progress_bar
from klamm.cli.record_streams import StopSignals
from klamm.client.blocking import Client
from klamm.client.key_placement import AUTO, PARTITIONERS
from klamm.client.offsets import Position
from klamm.findings import Kind
from klamm.kproto.compression import NAMES
from klamm.kproto.errors import ProtocolError
from klamm.record_tools.copying import KINDS, Copy, CopyPlan, CopyResult
from klamm.record_tools.deserializers import Decoders, ShownRecord
from klamm.record_tools.number_sets import NumberSet, parse_offsets
from klamm.runtime.steps import run_to_completion
from klamm.system.command_lines import join_command
from klamm.system.humanize import counted

if TYPE_CHECKING:
    from klamm.client.operation import Operation
    from klamm.runtime.steps import Work

_EPILOG: Final = f"""\
Sends the committed records that SOURCE has now. Keys, values and headers stay exact, and SOURCE is not changed. All
records are checked before the first is sent. After a failure or Ctrl-C, the command says what it has sent, and how to
send the rest.

{FILTERS}

{EXIT_STATUS}

examples:
  klamm copy dead-orders orders --filter 'headers.error:timeout' --dry-run
  klamm copy dead-orders orders --offset 2h --partitioner librdkafka
  klamm copy dead-orders orders --group redrive --drop-header attempts
  klamm copy orders retries --partition 0 --offset 40 --before 50"""
_SHOWN_CHARACTERS: Final = 50


def add_arguments(parser: argparse.ArgumentParser) -> None:
    parser.epilog = _EPILOG
    add = parser.add_argument
    add("source", metavar="SOURCE", help="the topic to read")
    add("target", metavar="TARGET", help="the topic to write, which must exist")
    add_command(parser, _copy)
    add_filter_argument(parser)
    add_registry_argument(parser, "decode records for the filter")
    add_proto_arguments(parser)
    add("-o", "--offset", type=position, default="start", metavar="POSITION", help=f"where to begin:\n{POSITIONS}")
    add("--before", type=position, default="end", metavar="POSITION", help="where to stop (default: end)")
    add(
        "-p", "--partition", type=partition_numbers, action="extend", default=[], metavar="N,N",
        help="the partitions to read (default: all)",
    )  # fmt: skip
    add(
        "--source-offsets", type=_source_offsets, metavar="RANGES",
        help="read only these offsets of these partitions, such as 0:2,5-9/1:40-",
    )  # fmt: skip
    add("-n", "--max-messages", type=count, metavar="N", help="send at most N records")
    add("-g", "--group", type=not_empty, help="continue where the last copy with this group has stopped")
    add(
        "--drop-header", type=not_empty, action="append", default=[], metavar="NAME",
        help="leave out this header; can be repeated",
    )  # fmt: skip
    add("--partitioner", choices=PARTITIONERS, default=AUTO, help=f"{PARTITIONER_HELP} (default: auto)")
    add("--keep-timestamps", action="store_true", help="keep the timestamps, although retention may then delete sooner")
    add("-z", "--compression", choices=NAMES, default="none", help="the codec (default: none)")
    add("--dry-run", action="store_true", help="show what would be sent")
    add_allow_argument(parser, *KINDS)


def _source_offsets(text: str) -> dict[int, NumberSet]:
    try:
        return parse_offsets(text)
    except ValueError as error:
        raise argparse.ArgumentTypeError(str(error)) from None


def _copy(client: Client, args: argparse.Namespace) -> int:
    def run_operation(operation: Operation[Any]) -> Work[Any]:
        yield
        return client.run(operation)

    if any(each.kind == "shift" and each.value > 0 for each in (args.offset, args.before)):
        raise ValueError("a position with a plus is after the end: leave out the plus for an offset")
    refuse_unused_options(args)
    if has_proto_files(args) and not (args.filter or args.dry_run):
        raise ValueError("a copy keeps the bytes, so it needs a .proto file only for --filter or --dry-run")
    plan = CopyPlan(
        args.source,
        args.target,
        args.partition,
        args.offset,
        args.before,
        limit=args.max_messages,
        partitioner=args.partitioner,
        keeps_timestamps=args.keep_timestamps,
        compression=NAMES.index(args.compression),
        is_dry_run=args.dry_run,
        source_offsets=args.source_offsets,
        dropped_headers=frozenset(args.drop_header),
        group_id=args.group,
    )
    source = open_schemas(args) if args.filter or args.dry_run else None
    if source is None and args.filter and (own := OwnRegistry(client, args)).url:
        source = own.connection
    selection = selection_of(args.filter, source)
    copy = Copy(plan, selection, run_operation)
    copy.on_warning = report
    run_to_completion(copy.begin(now_ms()))
    status = _run_steps(copy, "checking")
    findings = copy.end_trial()
    if not args.dry_run and copy.error is None:
        args.allow.enforce(findings)
        run_to_completion(copy.begin_sending())
        status = _run_steps(copy, "copying")
    result = copy.result()
    if args.json:
        print(json.dumps(result))
    else:
        if args.dry_run:
            _print_examples(copy, selection.decoders)
        _print_result(plan, result, skips_offsets=copy.rest_skips_offsets)
    if copy.error:
        return report(copy.error, status or 1)
    args.allow.enforce(findings)  # a dry run shows its records, and then fails as the copy would
    return 0


def _run_steps(copy: Copy, title: str) -> int:
    """Run the copy, and return the exit status for the signal that has stopped it, or 0."""
    with StopSignals() as signals, progress_bar(title, copy.offsets_left, unit="records", is_delayed=True) as bar:
        signals.is_deferred = True
        try:
            while not copy.is_done and not signals.status:
                before = copy.offsets_left
                run_to_completion(copy.step(now_ms()))
                if bar is not None:
                    bar(before - copy.offsets_left)
        except KeyboardInterrupt:
            copy.error = "the copy was interrupted"
        except (OSError, ProtocolError) as error:
            copy.error = str(error)
    if not copy.is_done:
        copy.error = "the copy was interrupted"
    return signals.status


def _print_examples(copy: Copy, decoders: Decoders) -> None:
    rows = []
    for each, target in copy.examples:
        shown = run_to_completion(ShownRecord(*each.partition, each.record, decoders).row())
        row = {"partition": shown["partition"], "offset": shown["offset"], "to_partition": target}
        rows.append(row | {part: shown[part]["text"][:_SHOWN_CHARACTERS] for part in ("key", "value")})
    print_table(rows)


def _print_result(plan: CopyPlan, result: CopyResult, *, skips_offsets: bool) -> None:
    verb = "would be sent" if result["dry_run"] else "sent"
    print(f"{plan.target}: {counted(result['records'], 'record')} {verb}, with the partitioner {result['partitioner']}")
    if result["error"] is None or result["dry_run"]:
        return
    if result["unconfirmed"]:
        offsets = result["unconfirmed_offsets"]
        print(f"{result['unconfirmed']} more may have been stored without a confirmation: source offsets {offsets}")
    if result["remaining_offsets"] and result["records"] != plan.limit:
        options = _options_for_rest(plan, result)
        if skips_offsets:  # these are dealt with, so the group may commit them
            options += ["--allow", str(Kind.INCOMPLETE)]
        print(f"to go on, repeat the command with {join_command(options)}")


def _options_for_rest(plan: CopyPlan, result: CopyResult) -> list[str]:
    """Return the options that make the same command send the rest. Each replaces an earlier one of its name."""
    options = ["--source-offsets", result["remaining_offsets"]]
    # A position such as -10 or 2h means other records by then, and auto would see other records in the target.
    if plan.start != Position("earliest"):
        options += ["--offset", "start"]
    if plan.end != Position("latest"):
        options += ["--before", "end"]
    if plan.partitioner == AUTO:
        options += ["--partitioner", result["partitioner"]]
    if plan.limit is not None:
        options += ["--max-messages", str(plan.limit - result["records"])]
    return options
