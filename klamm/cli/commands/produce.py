"""`klamm produce`: produces one record for each line of standard input."""

from __future__ import annotations

import argparse
import json
import os
import random
import re
import sys
from collections.abc import Callable, Iterable, Iterator
from contextlib import closing, suppress
from itertools import chain
from typing import Final

from klamm.cli.advisory_client import AdvisoryClient
from klamm.cli.allowing import add_allow_argument
from klamm.cli.commands.input_check import Chunk, InputCheck
from klamm.cli.commands.input_layout import read_head, recognize
from klamm.cli.commands.input_lines import LineParser
from klamm.cli.commands.json_documents import split_documents
from klamm.cli.commands.long_lines import batch_bytes_max, refuse_long_lines
from klamm.cli.commands.own_registry import OwnRegistry
from klamm.cli.commands.parts import (
    EXIT_STATUS,
    add_command,
    add_registry_argument,
    not_empty,
    now_ms,
    partition_numbers,
    separator,
)
from klamm.cli.commands.parts import run as run
from klamm.cli.commands.proto_options import add_proto_arguments
from klamm.cli.connecting import report, run_reporting
from klamm.cli.progress import file_size, progress_bar
from klamm.cli.record_streams import LineProducer, input_chunks, split_lines
from klamm.client.auto_creation import TopicDefaults, create_missing, topic_defaults
from klamm.client.blocking import Client
from klamm.client.configs import TOPIC, alter_configs
from klamm.client.key_placement import AUTO, PARTITIONERS, SAME, find_placement
from klamm.client.partitioners import HASHES
from klamm.client.producing import Producer
from klamm.client.routing import NoSuchPartition, find_topic
from klamm.findings import Kind, Refusal
from klamm.kproto.compression import NAMES
from klamm.kproto.errors import KafkaError
from klamm.record_tools.number_sets import ENDLESS, EVERY_NUMBER, NumberSet
from klamm.record_tools.write_check.choices import settings_for_load
from klamm.record_tools.write_check.facts import TopicSettings, WritePlan
from klamm.schemas.record_json import PARTS
from klamm.system.command_lines import join_command
from klamm.system.humanize import counted, noun_for
from klamm.system.text_files import as_utf8

_ANY_COUNT: Final = 1 << 31
"""The partition count with which the input for a missing topic is judged, if the broker's default is hidden."""
_KINDS: Final = (
    Kind.FOREIGN_SCHEMA, Kind.UNENCODED, Kind.OTHER_MESSAGE, Kind.KEY_PLACEMENT, Kind.ORDER, Kind.OWN_RECORDS,
    Kind.RETENTION, Kind.INPUT_FORMAT, Kind.UNCHECKED_SCHEMA,
)  # fmt: skip
_EPILOG: Final = f"""\
Each line is sent without its line ending. With --json, a line is a record as `klamm consume --json` or `kcat -J` prints
it, or the console exports it; only "value" is required. A file is checked as a whole before anything is sent, but the
broker can still refuse a record. A pipe stops at the first invalid line or finding. After a failure or Ctrl-C, the
command says what is stored, and how to send the rest.

With --documents, JSON documents take the place of lines. They may be indented, and are sent without that whitespace.
Each element of a top-level array is a document. A dump or an indented object is recognized without these options.

If the subjects TOPIC-key and TOPIC-value exist in --registry or the broker's own, keys and values are JSON, and are
encoded with their latest schemas. --registry '' turns that off. SCHEMA is latest, none, an id, SUBJECT or
SUBJECT@VERSION, or a file (.avsc, .proto, .json) to register.

{EXIT_STATUS}

examples:
  echo hello | klamm produce orders
  klamm produce orders --key-separator : --header source=import < orders.txt
  klamm produce orders --documents < orders.json
  echo '{{"key": "a", "value": null}}' | klamm produce orders --json
  echo '{{"id": 7}}' | klamm produce orders --registry http://127.0.0.1:8081 --value-schema order.avsc
  echo '{{"id": 7}}' | klamm produce orders --value-proto shop.proto --value-message Order
  klamm consume orders --exit --json | klamm produce copy --json -b other:9092"""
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
        help=f"{PARTITIONER_HELP}\n(default: auto, but a JSON line keeps its partition if that fits)",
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
    add_proto_arguments(parser, "the topic's, a schema's first, or the file's only one")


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
    with closing(AdvisoryClient(client)) as advisory:
        load = _Load(client, advisory, args)
        status = run_reporting(load.run)
    sender = load.sender
    summary = f"{counted(sender.count, 'record')} produced"
    if status:
        if sender.has_sent or sender.signals.status:
            report(summary)
            load.report_rest()
        sender.signals.pass_on()
        return status
    partitions = [
        {"partition": index, "first_offset": offsets.start, "last_offset": offsets[-1]}
        for index, offsets in sorted(sender.offsets.items())
    ]
    result = {"topic": args.topic, "records": sender.count, "partitions": partitions}
    print(json.dumps(result) if args.json else f"{args.topic}: {summary}")
    return 0


class _Load:
    """Judges standard input, creates a missing topic, and sends the input. The constructor changes nothing."""

    def __init__(self, client: Client, advisory: AdvisoryClient, args: argparse.Namespace) -> None:
        self._client, self._advisory, self._args = client, advisory, args
        self._parser = LineParser(args, OwnRegistry(client, args))
        self._defaults: TopicDefaults | None = None
        """Set while the topic is missing."""
        try:
            self._count = len(client.run(find_topic(args.topic)).leaders)
        except NoSuchPartition:
            self._defaults = client.run(topic_defaults(args.topic, client.metadata().brokers[0].node_id))
            self._count = self._defaults.partition_count or _ANY_COUNT
        self._check_partition()
        acks, compression = 1 if args.acks == "1" else -1, NAMES.index(args.compression)
        self._producer = Producer(
            args.topic, random.getrandbits(31), acks=acks, compression=compression, stops_at_failure=True
        )
        self._chunk = Chunk({}, {})
        self.sender = LineProducer(client, self._producer, lambda _, number: self._chunk.record_of(number), args.lines)
        self._warned: set[Kind] = set()
        self._has_placed_by_key = self._has_created_topic = False
        self._is_input_complete = False

    def run(self) -> int:
        """Return the exit status for the signal that has stopped the load, or 0."""
        size = file_size(sys.stdin)
        start = 0 if size is None else sys.stdin.buffer.tell()

        def reread(progress: Callable[[int], None] | None = None) -> Iterator[list[bytes]]:
            if size is not None:
                sys.stdin.buffer.seek(start)
            return self._lines(progress)

        try:
            with (
                self.sender.signals,
                progress_bar("producing", size, not sys.stdin.isatty(), is_delayed=True) as progress,
            ):
                chunks = reread(None if size is not None else progress)
                first = next(chunks, [])
                if size is not None and self._can_fail_later():
                    judged = self._judge_file(reread)
                    self._send(reread(progress), self._like(judged))
                else:
                    self._prepare_for(first)
                    self._send(chain([first], chunks) if size is None else reread(progress), self._new_pass())
        except KeyboardInterrupt:
            return self.sender.signals.status or 130
        except MemoryError:
            raise ValueError("a line of the input does not fit into memory") from None
        return 0

    def _lines(self, progress: Callable[[int], None] | None) -> Iterator[list[bytes]]:
        """Yield the chunks of lines or documents, in the layout that the input's beginning shows."""
        chunks = as_utf8(_input(progress), "the input", may_be_binary=True)
        head: list[bytes] = []
        parser = self._parser
        if Kind.INPUT_FORMAT not in self._args.allow.kinds and not self._args.key_separator:
            head = read_head(chunks)
            layout = recognize(b"".join(head), parser.layout)
            added = [
                name
                for name, new, old in zip(("--json", "--documents"), layout, parser.layout, strict=True)
                if new > old
            ]
            if added:
                report(f"the input is read as with {' '.join(added)}. To send each line as it is: --allow input-format")
            parser.layout = layout
        self.sender.noun = parser.noun
        chunks = chain(head, chunks)
        is_converted = any(parser.layout) or parser.has_options or parser.parts_with_subject
        if not is_converted and self._args.compression == "none":  # otherwise a record can be smaller than its line
            chunks = refuse_long_lines(chunks, self._args.lines, self._batch_bytes_max)
        yield from (split_documents if parser.layout.has_documents else split_lines)(chunks)

    def _batch_bytes_max(self) -> int | None:
        return batch_bytes_max(self._client, self._args.topic if self._defaults is None else None)

    def _can_fail_later(self) -> bool:
        """Return whether later lines can show what the first ones do not. For plain values, a second pass is waste."""
        args, parser = self._args, self._parser
        has_structure = any(parser.layout) or args.key_separator or parser.has_options or parser.parts_with_subject
        return bool(has_structure) or args.lines is not EVERY_NUMBER

    def _new_pass(self) -> InputCheck:
        args, is_missing = self._args, self._defaults is not None
        # Unless the user has named a partitioner, this command decides by itself whether a dump keeps its partitions.
        partitioner = args.partitioner if args.partitioner in HASHES else SAME
        # A key's partition depends on its schema id, which only registering tells.
        knows_keys = "key" not in self._parser.unregistered_parts
        checks_keys = args.partition is None and self._count != _ANY_COUNT and knows_keys
        plan = WritePlan(args.topic, self._count, partitioner, checks_keys, is_empty=is_missing)
        reading = InputCheck(self._client, self._advisory, args, self._parser, plan)
        if is_missing:
            reading.check.target.settings = TopicSettings()  # the topic will be created to keep the records
        elif args.partitioner == AUTO:  # asked for, so it may take longer than the check's own lookup
            reading.check.target.placement = self._client.run(find_placement(args.topic))
        return reading

    def _like(self, judged: InputCheck) -> InputCheck:
        """Return a pass that only repeats the choices of one that has judged the whole input."""
        plan = WritePlan(self._args.topic, self._count, judged.check.partitioner)
        reading = InputCheck(self._client, self._advisory, self._args, self._parser, plan)
        reading.is_judged, reading.keeps_partitions = True, judged.keeps_partitions
        reading.encoded = judged.encoded
        return reading

    def _prepare_for(self, lines: list[bytes]) -> None:
        """Register the schema files and create a missing topic, unless the first lines are refused."""
        if self._defaults is None and not self._parser.unregistered_parts:
            return
        reading = self._new_pass()
        chunk = reading.read(lines)
        self._enforce(reading)
        if chunk.errors and not chunk.records:
            raise next(iter(chunk.errors.values()))
        self._parser.register_files()
        if self._defaults is not None:
            self._create_topic(reading)

    def _judge_file(self, reread: Callable[[], Iterable[list[bytes]]]) -> InputCheck:
        """Judge the whole input, then register the schema files and create a missing topic. Raises ValueError."""
        reading = self._read_all(self._new_pass(), reread())
        has_changed = reading.has_changed_placement or reading.keeps_partitions != reading.partitions_fit
        if has_changed or reading.check.late_partitioner:
            fit, facts = reading.partitions_fit, reading.check.records
            reading = self._new_pass()  # some lines were judged with a placement that the whole file does not get
            reading.keeps_partitions, reading.is_placement_settled = fit, True
            reading.check.records.source_keys = facts.source_keys
            if not has_changed or not fit:  # the partitioner is learned from all keys that will be hashed
                reading.check.records.hashed_keys = facts.hashed_keys
            self._read_all(reading, reread())
        self._enforce(reading)
        self._check_line_count(reading)
        if parts := self._parser.unregistered_parts:
            self._parser.register_files()
            reading.encoded.clear()  # they have placeholders for the schema ids
            if "key" in parts or reading.check.records.first_own:  # the topic may have that id from another subject
                try:
                    return self._judge_file(reread)
                except Refusal:
                    subjects = " and ".join(f"{self._args.topic}-{part}" for part in parts)
                    report(f"the schema for {subjects} is registered, because this check needs its id")
                    raise
        if self._defaults is not None:
            expected_count = self._count
            has_settings = self._create_topic(reading)
            # The broker may have refused the settings, or have other defaults than klamm could see.
            if self._count != expected_count or has_settings:
                return self._judge_file(reread)
        return reading

    def _read_all(self, reading: InputCheck, chunks: Iterable[list[bytes]]) -> InputCheck:
        for lines in chunks:
            if errors := reading.read(lines).errors:
                self._enforce(reading, only=Kind.INPUT_FORMAT)  # the wrong format explains an invalid line
                raise next(iter(errors.values()))
        return reading

    def _create_topic(self, reading: InputCheck) -> bool:
        """Create the topic, and return whether it needs settings of its own to keep the records."""
        assert self._defaults is not None
        settings = settings_for_load(reading.check.records.oldest_ms, now_ms(), self._defaults.retention_ms)
        try:  # another client may have created it while this one was waiting for input
            self._client.run(find_topic(self._args.topic))
        except NoSuchPartition:
            self._has_created_topic = True
        self._count, self._defaults = self._client.run(create_missing(self._args.topic, settings)), None
        self._check_partition()
        return bool(settings)

    def _send(self, chunks: Iterable[list[bytes]], reading: InputCheck) -> None:
        if self._args.acks != "1":
            self._client.run(self._producer.make_idempotent())
        for lines in chunks:
            self._chunk = reading.read(lines)
            if self._has_created_topic and Kind.RETENTION in reading.findings:
                self._keep_old_records(reading)
            self._enforce(reading)
            if self._args.partitioner is None and not reading.keeps_partitions and not self._has_placed_by_key:
                self._has_placed_by_key = True
                if self._count > 1:
                    report(f"the source's partitions do not fit {self._args.topic}, so the keys choose the partitions")
            self._producer.partitioner = reading.check.partitioner
            self.sender.send(lines)
        self._is_input_complete = True
        self._check_line_count(reading)

    def _keep_old_records(self, reading: InputCheck) -> None:
        """Lift the retention of the topic that this load has created. If the broker refuses, the finding stands."""
        self._has_created_topic = False  # one attempt is enough
        with suppress(KafkaError):
            self._client.run(alter_configs(TOPIC, self._args.topic, [("retention.ms", "-1")]))
            del reading.findings[Kind.RETENTION]

    def _enforce(self, reading: InputCheck, only: Kind | None = None) -> None:
        allowed = self._args.allow
        for warning in allowed.enforce(each for each in reading.findings.values() if only in (None, each.kind)):
            if warning.kind not in self._warned:
                self._warned.add(warning.kind)
                report(allowed.with_way_out(warning))

    def _check_partition(self) -> None:
        if self._args.partition is not None and self._args.partition >= self._count:
            raise NoSuchPartition(self._args.topic, self._args.partition)

    def _check_line_count(self, reading: InputCheck) -> None:
        """Refuse a range of --lines that begins after the input. `4-` for three lines is a load that has finished."""
        last = self._args.lines.ranges[-1]
        if last.start > reading.line_count + (last.stop == ENDLESS):
            count = counted(reading.line_count, self._parser.noun)
            raise ValueError(f"--lines names {self._parser.noun} {last.start}, but the input has {count}")

    def report_rest(self) -> None:
        """Say which lines are in doubt after a stop, and how to send those that are not known to be stored."""
        sender = self.sender
        if sender.in_doubt:
            noun = noun_for(len(sender.in_doubt), sender.noun)
            report(f"more may have been stored without a confirmation: {noun} {NumberSet.of(sender.in_doubt)}")
        options = ["--lines", str(sender.remaining)]
        if self._args.partitioner == AUTO or self._has_placed_by_key:  # the rest alone could be placed differently
            options += ["--partitioner", self._producer.partitioner]
        can_repeat_input = not sys.stdin.isatty()
        if sender.remaining and can_repeat_input and not self._is_input_complete:
            rest = join_command(options)
            report(f"to go on with the same {sender.noun}s in the same order, repeat the command with {rest}")


def _input(progress: Callable[[int], None] | None) -> Iterator[bytes]:
    """Yield standard input in chunks, and report their sizes to `progress`."""
    for chunk in input_chunks():
        if progress is not None:
            progress(len(chunk))
        yield chunk
