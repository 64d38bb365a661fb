"""`klamm produce`: produces one record for each line of standard input."""

from __future__ import annotations

import argparse
import json
import os
import random
import re
import sys
from collections.abc import Callable, Iterator
from contextlib import closing, suppress
from typing import TYPE_CHECKING, Any, Final

from klamm.cli.allowing import add_allow_argument
from klamm.cli.commands.input_warnings import InputWarnings, ReversedExport
from klamm.cli.commands.json_documents import split_documents
from klamm.cli.commands.parts import (
    EXIT_STATUS,
    add_command,
    add_registry_argument,
    not_empty,
    partition_numbers,
    registry_url,
    separator,
)
from klamm.cli.commands.parts import run as run
from klamm.cli.commands.proto_options import add_proto_arguments, has_proto_files
from klamm.cli.connecting import report, run_reporting
from klamm.cli.progress import file_size, progress_bar
from klamm.cli.record_streams import LineProducer, input_chunks, split_lines
from klamm.client.blocking import Client
from klamm.client.configs import BROKER, describe_configs
from klamm.client.key_placement import AUTO, PARTITIONERS, SAME, find_placement
from klamm.client.partitioners import HASHES, JAVA
from klamm.client.producing import NewRecord, Producer
from klamm.client.routing import NoSuchPartition, find_topic
from klamm.findings import Kind
from klamm.kproto.compression import NAMES
from klamm.kproto.errors import KafkaError
from klamm.record_tools.number_sets import EVERY_NUMBER, NumberSet
from klamm.record_tools.write_check.facts import WritePlan
from klamm.schemas.exported_records import from_export, read_record_line
from klamm.schemas.record_json import PARTS, from_object
from klamm.system.command_lines import join_command
from klamm.system.humanize import counted, noun_for
from klamm.system.text_files import as_utf8

if TYPE_CHECKING:
    from klamm.cli.commands.schema_input import SchemaInput

_Read = Callable[[bytes | None, bytes, Any], NewRecord | None]

_KINDS: Final = (
    Kind.FOREIGN_SCHEMA, Kind.UNENCODED, Kind.OTHER_MESSAGE, Kind.KEY_PLACEMENT, Kind.ORDER, Kind.OWN_RECORDS,
    Kind.RETENTION, Kind.INPUT_FORMAT, Kind.UNCHECKED_SCHEMA,
)  # fmt: skip
_EPILOG: Final = f"""\
Each line is sent without its line ending. With --json, a line is a record as `klamm consume --json` or `kcat -J` prints
it, or the console exports it; only "value" is required. The command stops at the first invalid line or rejected record,
although other partitions may have got later lines. After a failure or Ctrl-C, it says what is stored, and how to send
the rest.

With --documents, JSON documents take the place of lines. They may be indented, and are sent without that whitespace.
Each element of a top-level array is a document.

With --registry, keys and values are JSON, and are encoded with the latest schemas of TOPIC-key and TOPIC-value if
these exist. SCHEMA is latest, none, an id, SUBJECT or SUBJECT@VERSION, or a file (.avsc, .proto, .json) to register.

{EXIT_STATUS}

examples:
  echo hello | klamm produce orders
  klamm produce orders --key-separator : --header source=import < orders.txt
  klamm produce orders --documents < orders.json
  echo '{{"key": "a", "value": null}}' | klamm produce orders --json
  echo '{{"id": 7}}' | klamm produce orders --registry http://127.0.0.1:8081 --value-schema order.avsc
  echo '{{"id": 7}}' | klamm produce orders --value-proto shop.proto --value-message Order
  klamm consume orders --exit --json | klamm produce copy --json -b other:9092 --partitioner same"""
PARTITIONER_HELP: Final = (
    "how keys choose partitions: as a client library does by default,\n"
    "as the topic's records show (auto), or as in the source (same)"
)


def add_arguments(parser: argparse.ArgumentParser) -> None:
    parser.epilog = _EPILOG
    parser.add_argument("topic", metavar="TOPIC", help="name of the topic")
    add_command(parser, _produce, "read lines of JSON, and print the result as JSON")
    keys = parser.add_mutually_exclusive_group()
    keys.add_argument("-k", "--key", type=os.fsencode, help="the key of all records")
    keys.add_argument("-K", "--key-separator", type=separator, metavar="TEXT", help="lines are KEY, TEXT and VALUE")
    parser.add_argument(
        "-H",
        "--header",
        type=_header,
        action="append",
        default=[],
        metavar="NAME=VALUE",
        help="a header; can be repeated",
    )
    place = parser.add_mutually_exclusive_group()
    place.add_argument(
        "-p", "--partition", type=_partition, metavar="N", help="the partition (default: chosen by the key, or any)"
    )
    place.add_argument(
        "--partitioner",
        choices=PARTITIONERS,
        help=f"{PARTITIONER_HELP}\n(default: a JSON line's partition, or else java)",
    )
    parser.add_argument(
        "--lines", type=_line_numbers, default=EVERY_NUMBER, metavar="RANGES",
        help="send only these lines or documents of the input, such as 2,5-9,40-",
    )  # fmt: skip
    parser.add_argument("--documents", action="store_true", help="read JSON documents or an array, instead of lines")
    parser.add_argument("-Z", "--tombstone", action="store_true", help="send empty values as null")
    parser.add_argument("-z", "--compression", choices=NAMES, default="none", help="the codec (default: none)")
    parser.add_argument("--acks", choices=("all", "-1", "1"), default="all", help="1 waits only for the leader")
    add_allow_argument(parser, *_KINDS)
    add_registry_argument(parser, "encode keys and values")
    for part in PARTS:
        parser.add_argument(f"--{part}-schema", type=not_empty, metavar="SCHEMA", help=f"the schema of the {part}s")
    add_proto_arguments(parser, "a registered schema's first, or the file's only one")


def _header(text: str) -> tuple[str, bytes]:
    parts = re.fullmatch("([^=]+)=(.*)", text, re.DOTALL) or re.fullmatch("([^:]+):(.*)", text, re.DOTALL)
    if parts is None:
        raise argparse.ArgumentTypeError(f"must have the form NAME=VALUE, not {text!r}")
    return parts[1], os.fsencode(parts[2])


def _partition(text: str) -> int:
    if "," in text:
        raise argparse.ArgumentTypeError(f"must be one partition, not {text!r}")
    return partition_numbers(text)[0]


def _line_numbers(text: str) -> NumberSet:
    try:
        numbers = NumberSet.parse(text)
    except ValueError as error:
        raise argparse.ArgumentTypeError(str(error)) from None
    if 0 in numbers:
        raise argparse.ArgumentTypeError("lines are counted from 1")
    return numbers


def _produce(client: Client, args: argparse.Namespace) -> int:
    if sys.stdin is None:
        raise ValueError("the standard input is closed")
    if args.json and args.key_separator:
        raise ValueError("--key-separator and --json exclude each other")
    if args.documents and args.key_separator:
        raise ValueError("--key-separator and --documents exclude each other: for keys, pass --json")
    schemas = _schema_input(args)
    count = _partition_count(client, args.topic)
    if args.partition is not None and args.partition >= count:
        raise NoSuchPartition(args.topic, args.partition)
    acks = 1 if args.acks == "1" else -1
    placement = client.run(find_placement(args.topic)) if args.partitioner == AUTO else None
    partitioner = placement.best() if placement else args.partitioner if args.partitioner in HASHES else JAVA
    producer = Producer(
        args.topic,
        random.getrandbits(31),
        acks=acks,
        partitioner=partitioner,
        compression=NAMES.index(args.compression),
        stops_at_failure=True,
    )
    if acks == -1:
        client.run(producer.make_idempotent())
    plan = WritePlan(args.topic, count, SAME if args.partitioner == SAME else partitioner, args.partition is None)
    with closing(InputWarnings(client, args, plan, schemas)) as warnings:
        warnings.check.target.placement = placement
        noun = "document" if args.documents else "line"
        parse = _parser(args, _reader(args, schemas), count, warnings, noun)
        sender = LineProducer(client, producer, parse, args.lines, noun)
        status = run_reporting(lambda: _send_input(sender, warnings, schemas, args.documents))
    summary = f"{counted(sender.count, 'record')} produced"
    if status:
        if sender.has_sent or sender.signals.status:
            report(summary)
            _report_rest(sender, args, partitioner)
        sender.signals.pass_on()
        return status
    partitions = [
        {"partition": index, "first_offset": offsets.start, "last_offset": offsets[-1]}
        for index, offsets in sorted(sender.offsets.items())
    ]
    result = {"topic": args.topic, "records": sender.count, "partitions": partitions}
    print(json.dumps(result) if args.json else f"{args.topic}: {summary}")
    return 0


def _send_input(sender: LineProducer, warnings: InputWarnings, schemas: SchemaInput | None, has_documents: bool) -> int:
    """Send standard input, and return the exit status for the signal that has stopped it, or 0."""
    bar = progress_bar("producing", file_size(sys.stdin), not sys.stdin.isatty(), is_delayed=True)
    try:
        with sender.signals, bar as progress:
            chunks = split_lines(as_utf8(_input(progress), "the input", may_be_binary=True))
            for lines in split_documents(chunks) if has_documents else chunks:
                warnings.check_layout(lines)
                sender.send(lines, before_sending=warnings.check_records)
                if schemas is not None:
                    schemas.end_chunk()
    except KeyboardInterrupt:
        return sender.signals.status or 130
    except ReversedExport as error:
        raise ValueError(error) from None
    except MemoryError:
        raise ValueError("a line of the input does not fit into memory") from None
    if sender.is_input_too_short:
        report("the input ends before the last range of --lines: is it the same input as before?")
    return 0


def _report_rest(sender: LineProducer, args: argparse.Namespace, partitioner: str) -> None:
    """Say which lines are in doubt after a stop, and how to send those that are not known to be stored."""
    if sender.in_doubt:
        noun = noun_for(len(sender.in_doubt), sender.noun)
        report(f"more may have been stored without a confirmation: {noun} {NumberSet.of(sender.in_doubt)}")
    options = ["--lines", str(sender.remaining)]
    if args.partitioner == AUTO:  # the topic has other records now, so auto could choose differently
        options += ["--partitioner", partitioner]
    can_repeat_input = not sys.stdin.isatty()
    if sender.remaining and can_repeat_input:
        rest = join_command(options)
        report(f"to go on with the same {sender.noun}s in the same order, repeat the command with {rest}")


def _partition_count(client: Client, name: str) -> int:
    """Return the topic's partition count, auto-creating the topic if it is missing.

    For a missing topic, this first checks whether the broker's config allows auto-creation. If it did not, waiting for
    the topic would retry until the timeout.
    """
    try:
        return len(client.run(find_topic(name)).leaders)
    except NoSuchPartition:
        settings = []
        with suppress(KafkaError):  # the user may lack the permission to read broker configs
            broker = str(client.metadata().brokers[0].node_id)
            settings = client.run(describe_configs(BROKER, [broker]))[broker]
        if any((row.name, row.value) == ("auto.create.topics.enable", "false") for row in settings):
            raise
    return len(client.run(find_topic(name, is_creating=True)).leaders)


def _input(progress: Callable[[int], None] | None) -> Iterator[bytes]:
    """Yield standard input in chunks, and report their sizes to `progress`."""
    for chunk in input_chunks():
        if progress is not None:
            progress(len(chunk))
        yield chunk


def _schema_input(args: argparse.Namespace) -> SchemaInput | None:
    """Connect to the registry and load the .proto files, if the options name any. Raises ValueError."""
    url = registry_url(args)
    for part in PARTS:
        schema, proto, message = (getattr(args, f"{part}_{option}") for option in ("schema", "proto", "message"))
        if schema and proto:
            raise ValueError(f"--{part}-schema and --{part}-proto exclude each other")
        if not url and (schema or (message and not proto)):
            advice = f"; for Protobuf without a schema id, pass --{part}-proto"
            raise ValueError(f"--{part}-{'schema' if schema else 'message'} requires --registry{advice}")
    if url or has_proto_files(args):
        from klamm.cli.commands.schema_input import SchemaInput

        return SchemaInput(url, args)
    if args.proto_path:
        raise ValueError("--proto-path requires --registry, --key-proto or --value-proto")
    return None


def _reader(args: argparse.Namespace, schemas: SchemaInput | None) -> _Read:
    """Return a function that builds a record from a line's key (or None), the rest of the line, and its parsed JSON.

    The returned function raises ValueError for an invalid line.
    """
    if schemas is not None:
        if args.json:
            return lambda key, rest, row: schemas.from_json(rest)
        return lambda key, rest, row: schemas.from_text(key, rest)

    def read(key: bytes | None, rest: bytes, row: Any) -> NewRecord:
        record = from_object(from_export(row)) if args.json else NewRecord(None, key, rest)
        if args.key is not None:
            record = record._replace(key=args.key)
        return record._replace(value=None) if args.tombstone and not record.value else record

    return read


def _parser(
    args: argparse.Namespace,
    read: _Read,
    partition_count: int,
    warnings: InputWarnings,
    noun: str,
) -> Callable[[bytes, int], NewRecord | None]:
    missing: set[int] = set()

    def parse(line: bytes, number: int) -> NewRecord | None:
        key = None
        if args.key_separator:
            key, separator, line = line.partition(args.key_separator)
            if not separator:
                raise ValueError(f"line {number} has no key separator {os.fsdecode(args.key_separator)!r}")
        if args.json and not line.strip():
            return None
        try:
            row = read_record_line(line, is_strict=False) if args.json else {}
            record = read(key, line, row)
        except ValueError as error:
            is_array = args.json and not args.documents and line.lstrip().startswith(b"[{")
            advice = "; for an array of records, pass --documents" if is_array else ""
            raise ValueError(f"{noun} {number}: {error}{advice}") from None
        if record is None:
            return None
        partition = record.partition if args.partition is None else args.partition
        if args.partitioner not in (None, SAME):
            partition = None
        if partition is not None and partition >= partition_count:
            if args.partitioner == SAME:
                raise ValueError(f"{noun} {number}: {args.topic} has no partition {partition}")
            if not missing:
                report(f"{args.topic} has no partition {partition}: such records go to the partitions of their keys")
            missing.add(partition)
            partition = None
        record = NewRecord(partition, record.key, record.value, (*record.headers, *args.header), record.timestamp_ms)
        warnings.add_line(line, row, record)
        return record

    return parse
