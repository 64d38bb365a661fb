"""`klamm consume`: prints the records of topics."""

from __future__ import annotations

import argparse
import math
import os
import re
import sys
import time
from collections.abc import Callable
from contextlib import closing, suppress
from typing import TYPE_CHECKING, Any, Final

from klamm.cli.allowing import add_allow_argument
from klamm.cli.commands.consume_notices import Notices, UndecodedParts
from klamm.cli.commands.filtering import FILTERS, add_filter_argument, open_schemas, selection_of
from klamm.cli.commands.own_registry import OwnRegistry
from klamm.cli.commands.own_schemas import OwnSchemas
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
    separator,
)
from klamm.cli.commands.parts import run as run
from klamm.cli.commands.proto_options import add_proto_arguments, refuse_unused_options
from klamm.cli.connecting import report, seconds
from klamm.cli.record_streams import RecordPrinter
from klamm.client.blocking import Client
from klamm.client.consumer import Consumer
from klamm.client.offsets import Position
from klamm.client.reading import Consumed
from klamm.findings import Kind
from klamm.schemas.exact_json import json_bytes, write_exact
from klamm.system.plain_text import plain

if TYPE_CHECKING:
    from klamm.cli.commands.filtering import SchemaSource
    from klamm.record_tools.selection import Selection

_EPILOG: Final = f"""\
Prints one value per line, and an empty line for null. On a terminal, control characters are escaped. A group resumes
at its committed offsets, and commits only what was printed or filtered out. It exits on Ctrl-C or a closed pipe.
Keys and values with a schema id are printed as JSON, with --registry or the broker's own. So is Protobuf with
--value-proto. Without these options, --json keeps the raw bytes.

{FILTERS}

{EXIT_STATUS}

examples:
  klamm consume orders                                    new records, as they arrive
  klamm consume orders --exit                             all records that exist now
  klamm consume orders --exit --filter 'value.total>100'
  klamm consume orders --offset -10 --partition 0 --json
  klamm consume orders --offset 15m --format '%p/%o %k=%v\\n'
  klamm consume orders --group shop --from-beginning --max-messages 1
  klamm consume orders --exit --registry http://127.0.0.1:8081
  klamm consume orders --exit --value-proto shop.proto --value-message Order"""
_FIELDS: Final[dict[bytes, Callable[[Consumed], bytes | None]]] = {
    b"%t": lambda one: one.topic.encode(),
    b"%p": lambda one: b"%d" % one.partition_index,
    b"%o": lambda one: b"%d" % one.record.offset,
    b"%T": lambda one: b"%d" % one.record.timestamp,
    b"%k": lambda one: one.record.key,
    b"%v": lambda one: one.record.value,
    b"%s": lambda one: one.record.value,  # kcat's letter
    b"%h": lambda one: b",".join(b"%s=%s" % (name.encode(), value or b"") for name, value in one.record.headers),
}
_VALUE_LINE: Final = [b"%v", b"\n"]
"""The default format."""
_REVIEW_S: Final = 1.0
"""How often a filter may warn if the command has no end to wait for."""
_DECODED: Final = {b"%k": "key", b"%v": "value", b"%s": "value"}
_ESCAPES: Final = {b"%%": b"%", b"\\n": b"\n", b"\\r": b"\r", b"\\t": b"\t", b"\\\\": b"\\"}


def add_arguments(parser: argparse.ArgumentParser) -> None:
    parser.epilog = _EPILOG
    parser.add_argument("topics", metavar="TOPIC", nargs="+", help="name of a topic")
    add_command(parser, _consume, "print each record as a line of JSON, with all its parts")
    add_registry_argument(parser, "decode keys and values")
    add_proto_arguments(parser)
    add_filter_argument(parser)
    add_allow_argument(parser, Kind.FILTER, Kind.INCOMPLETE, Kind.LOSSY_OUTPUT)
    start = parser.add_mutually_exclusive_group()
    start.add_argument(
        "-o", "--offset", type=position, metavar="POSITION",
        help=f"where to begin (default: end; with --exit: start); -N is N records before the end\n{POSITIONS}",
    )  # fmt: skip
    start.add_argument(
        "--from-beginning", dest="offset", action="store_const", const=Position("earliest"), help="--offset start"
    )
    share = parser.add_mutually_exclusive_group()
    share.add_argument("-g", "--group", type=not_empty, help="consume in this group, resuming at its committed offsets")
    share.add_argument(
        "-p", "--partition", "--partitions", type=partition_numbers, action="extend", default=[], metavar="N,N",
        help="the partitions to read (default: all)",
    )  # fmt: skip
    parser.add_argument("-n", "--max-messages", "--num", type=count, metavar="N", help="exit after N records")
    parser.add_argument("-e", "--exit", action="store_true", help="exit at the current log end instead of waiting")
    parser.add_argument(
        "--idle", type=seconds, metavar="SECONDS", help="exit after this long without a record, matching or not"
    )
    parser.add_argument(
        "--isolation-level", choices=("read_committed", "read_uncommitted"), default="read_committed",
        help="read_uncommitted also prints aborted and open transactions (default: read_committed)",
    )  # fmt: skip
    form = parser.add_mutually_exclusive_group()
    form.add_argument("-K", "--key-separator", type=separator, metavar="TEXT", help="print KEY, TEXT and VALUE")
    form.add_argument(
        "-f", "--format", type=_format,
        help="%%t topic, %%p partition, %%o offset, %%T timestamp, %%k key, %%v value, %%h headers, \\n, \\t",
    )  # fmt: skip


def _format(text: str) -> list[bytes]:
    """Split a --format string into field codes and the literal text between them."""
    parts = re.split(rb"(%.?|\\[nrt\\])", os.fsencode(text), flags=re.DOTALL)
    for part in parts[1::2]:
        if part not in _FIELDS and part not in _ESCAPES:
            raise argparse.ArgumentTypeError(f"{os.fsdecode(part)!r} is no field; %% is a percent sign")
    return [_ESCAPES.get(part, part) for part in parts if part]


def _consume(client: Client, args: argparse.Namespace) -> int:
    if sys.stdout is None:
        raise ValueError("the standard output is closed")
    if args.json and (args.format or args.key_separator):
        raise ValueError("--json excludes --format and --key-separator")
    refuse_unused_options(args)
    start = args.offset or Position("earliest" if args.exit else "latest")
    if start.kind == "shift" and start.value > 0:
        raise ValueError(f"--offset +{start.value} is after the end: leave out the plus for an offset")
    is_committed = args.isolation_level == "read_committed"
    consumer = Consumer(
        args.topics,
        start,
        group_id=args.group,
        indexes=args.partition,
        is_committed=is_committed,
        has_end=args.exit,
        wall_time_ms=now_ms(),
    )
    source, own = open_schemas(args), OwnSchemas(OwnRegistry(client, args))
    undecoded = UndecodedParts(client)
    printer = RecordPrinter(_text(args, source, own, undecoded), args.max_messages, args.idle)
    notices = Notices(own, args)
    has_own_filter_source = source is None and args.filter and own.registry.url
    filter_source = own.registry.connection if has_own_filter_source else source
    is_judged = True
    if args.group and (args.filter or start.kind not in ("earliest", "latest")):
        from klamm.cli.commands.group_checks import check_group

        is_judged = check_group(client, args, start, filter_source)
    choice = _Choice(args, filter_source, notices, is_judged=is_judged)

    def choose(records: list[Consumed], limit: int | None) -> list[Consumed]:
        if source is None and not args.json and own.begins_decoding(records):
            printer.text = _text(args, own.registry.connection, own, undecoded)
        return choice.choose(records, limit)

    try:
        with closing(notices):
            status = printer.run(client, consumer, choose)
    except BrokenPipeError:
        os.dup2(os.open(os.devnull, os.O_WRONLY), sys.stdout.fileno())  # Python flushes stdout again at exit
        with suppress(BrokenPipeError):  # after `2>&1`
            choice.review(is_done=False)
        return 0
    choice.conclude(is_done=printer.count != args.max_messages or consumer.is_done)
    if args.exit and printer.has_timed_out and not consumer.is_done:
        report(f"stopped before the end, because no record has arrived for {args.idle:g} s")
        client.is_incomplete = True
    return status


class _Choice:
    """Chooses the records to print, with or without a filter, and keeps `notices` informed.

    Unless a group's filter `is_judged` already, it is judged by the records that arrive, before they are committed.
    """

    def __init__(
        self, args: argparse.Namespace, source: SchemaSource | None, notices: Notices, *, is_judged: bool
    ) -> None:
        self._has_group, self._allowed, self._is_judged = bool(args.group), args.allow, is_judged
        self._next_review_s = math.inf if args.exit else time.monotonic() + _REVIEW_S
        self._source, self._notices = source, notices
        self._selection = selection_of(args.filter, source, report) if args.filter else None

    def choose(self, records: list[Consumed], limit: int | None) -> list[Consumed]:
        chosen = records[:limit] if self._selection is None else self._matching(self._selection, records, limit)
        if len(chosen) == limit:
            records = records[: records.index(chosen[-1]) + 1]
        self._notices.on_poll(records, chosen)
        if time.monotonic() >= self._next_review_s:
            self._next_review_s = time.monotonic() + _REVIEW_S
            self.review(is_done=False)
        return chosen

    def review(self, *, is_done: bool) -> None:
        """Let the filter say what it could not compare."""
        if self._selection is not None:
            self._selection.review(is_done=is_done)

    def conclude(self, *, is_done: bool) -> None:
        """Raise Refusal if the records have shown that the filter is mistaken, so that no script trusts the output."""
        if self._selection is not None and not self._has_group:  # a group's filter was judged before its commits
            self._allowed.enforce(self._selection.verdict(is_done=is_done)[0])
        self.review(is_done=is_done)

    def _matching(self, selection: Selection, records: list[Consumed], limit: int | None) -> list[Consumed]:
        from klamm.runtime.steps import run_to_completion  # imports asyncio, which a plain `consume` does not need

        if self._source is not None:  # its cache expires
            selection.decoders = selection.decoders._replace(schemas=self._source.schemas)
        chosen = run_to_completion(selection.matching(records, limit))
        if selection.has_undecoded and self._has_group:
            raise ValueError(
                "that record may match, so the group has committed neither it nor the others of the same read. "
                "To skip offset N of partition P, use the filter 'offset!=N TERMS or partition!=P TERMS'"
            )
        if records and not self._is_judged:
            self._allowed.enforce(selection.verdict(is_done=False)[0])
        return chosen


def _text(
    args: argparse.Namespace, source: SchemaSource | None, own: OwnSchemas, undecoded: UndecodedParts
) -> Callable[[Consumed], bytes]:
    def for_terminal(data: bytes) -> bytes:
        return plain(data.decode(errors="backslashreplace")).encode()

    is_terminal = sys.stdout.isatty()
    shown: Callable[[bytes], bytes] = for_terminal if is_terminal else bytes
    parts = args.format or _VALUE_LINE
    if args.key_separator:
        parts = [b"%k", args.key_separator, *_VALUE_LINE]
    is_value_line = parts == _VALUE_LINE and not is_terminal

    def formatted(one: Consumed) -> bytes:
        return b"".join([shown(_FIELDS[part](one) or b"") if part in _FIELDS else part for part in parts])

    def value_line(one: Consumed) -> bytes:
        return (one.record.value or b"") + b"\n"

    def json_line(one: Consumed) -> bytes:
        return shown(own.json_line(one).encode()) + b"\n"

    if source is None:
        if args.json:
            return json_line
        return value_line if is_value_line else formatted
    from klamm.runtime.steps import run_to_completion
    from klamm.schemas.record_values import decode, decode_record, dump_line

    def as_line(one: Consumed) -> bytes:
        (topic, partition), (offset, timestamp, key, value, headers, _), _ = one
        schemas = source.schemas
        decoded = run_to_completion(decode_record(schemas, topic, partition, offset, timestamp, key, value, headers))
        if decoded.value_schema is None:
            undecoded.check(schemas, one, "value", decoded.error)
        return shown(run_to_completion(dump_line(schemas, decoded))) + b"\n"

    def text_of(one: Consumed, part: str, data: bytes | None) -> bytes | None:
        schemas = source.schemas
        decoding = decode(schemas, one.topic, part, data, one.record.headers, is_lossless=False)
        content, schema, error = run_to_completion(decoding)
        if schema is None:
            undecoded.check(schemas, one, part, error)
        return json_bytes(write_exact(content)) if schema else data

    decoded_parts = {_DECODED[field] for field in parts if field in _DECODED}

    def as_text(one: Consumed) -> bytes:
        texts: dict[str, Any] = {part: text_of(one, part, getattr(one.record, part)) for part in decoded_parts}
        return formatted(one._replace(record=one.record._replace(**texts)))

    def as_value_line(one: Consumed) -> bytes:
        return (text_of(one, "value", one.record.value) or b"") + b"\n"

    if args.json:
        return as_line
    return as_value_line if is_value_line else as_text
