"""Reads the input of `klamm produce` chunk by chunk: parses the lines, places their records, and judges them."""

from __future__ import annotations

import argparse
import time
from contextlib import suppress
from itertools import compress
from typing import TYPE_CHECKING, Any, Final

from klamm.cli.commands.input_layout import judge_layout
from klamm.cli.commands.own_registry import FAILURES
from klamm.cli.commands.own_schemas import schema_evidence
from klamm.client.key_placement import SAME
from klamm.client.partitioners import HASHES
from klamm.client.registry_lookup import last_record
from klamm.findings import Finding, Kind
from klamm.record_tools.write_check.check import TargetRegistry, WriteCheck
from klamm.record_tools.write_check.facts import WritePlan, schema_tag
from klamm.schemas.record_json import PARTS
from klamm.tuples import NamedTuple

if TYPE_CHECKING:
    from klamm.cli.advisory_client import AdvisoryClient
    from klamm.cli.commands.input_lines import LineParser
    from klamm.client.blocking import Client
    from klamm.client.producing import NewRecord

_ADVICE: Final = {
    Kind.FOREIGN_SCHEMA: "Register the source's schemas here, or choose one with --key-schema or --value-schema",
    Kind.UNCHECKED_SCHEMA: "To check it, pass --registry URL to both `consume` and `produce`",
    Kind.RETENTION: 'Raise retention.ms, or remove the field "timestamp"',
    Kind.KEY_PLACEMENT: "Choose with --partitioner or --partition",
    Kind.ORDER: "Sort the lines, oldest first",
}
_LONG_BYTES: Final = 8
_ENCODED_BYTES_MAX: Final = 8 * 1024 * 1024
_ENTRY_BYTES: Final = 400
_PLACING_FIELDS: Final = ("topic", "partition", "offset")
"""The only fields of a line that a pass needs if the input is judged already."""


class Chunk(NamedTuple):
    """The records of some lines, by line number. They end before the first invalid line, which `errors` has."""

    records: dict[int, NewRecord]
    errors: dict[int, ValueError]

    def record_of(self, number: int) -> NewRecord | None:
        if number in self.errors:
            raise self.errors[number]
        return self.records.get(number)


class InputCheck:
    """One pass over the input. Call `read` with each chunk of lines, and enforce `findings` before sending it.

    `keeps_partitions` says whether a dump's records stay in their partitions. It turns false once the dump does not fit
    the target. `partitions_fit` is the verdict on all lines so far, which later ones can also turn true again.
    """

    def __init__(
        self, client: Client, advisory: AdvisoryClient, args: argparse.Namespace, parser: LineParser, plan: WritePlan
    ) -> None:
        self._client, self._advisory, self._args, self._parser, self._plan = client, advisory, args, parser, plan
        self.check = WriteCheck(plan, advisory.run, _ADVICE, self._find_registry)
        self.findings = parser.findings
        self.findings.clear()
        parser.recent_messages = lambda part: client.run(self.check.recent_messages(part))
        self.keeps_partitions = self.partitions_fit = args.partitioner in (None, SAME)
        self.is_placement_settled = args.partitioner is not None or args.partition is not None
        self.has_changed_placement = False
        """Whether `keeps_partitions` has turned false after earlier chunks."""
        self.is_judged = False
        """Whether an earlier pass has judged this input, so that it only needs parsing."""
        self.encoded: dict[bytes, tuple[NewRecord, dict[str, Any]]] = {}
        """The first lines that were encoded with a schema, so that the pass that sends them need not do it again."""
        self.line_count = self._record_count = self._encoded_bytes = 0
        self._first_lines: list[bytes] = []
        self._tagged_parts: set[str] = set()
        self._has_compared_registry = self._has_read_last_record = False
        self._parts_with_own_ids = [part for part in PARTS if not _is_replaced(args, part)]

    def read(self, lines: list[bytes]) -> Chunk:
        numbers, records, rows, errors = [], [], [], {}
        wanted, count = self._args.lines, self._plan.partition_count
        may_have_schemas = self._parser.schemas is not None or not self.line_count  # a line can open them
        parse = self._parse if may_have_schemas else self._parser.parse
        for number, line in enumerate(lines, self.line_count + 1):
            try:
                if number in wanted and (parsed := parse(line, number)) is not None:
                    record, row = parsed
                    if self._args.partitioner == SAME and (record.partition or 0) >= count:
                        noun = self._parser.noun
                        raise ValueError(f"{noun} {number}: {self._plan.topic} has no partition {record.partition}")
                    numbers.append(number)
                    records.append(record)
                    rows.append(row)
            except ValueError as error:
                errors[number] = error
                break
        self.line_count += len(lines)
        records = self._placed(records, rows)
        if not self.is_judged:
            self._judge_layout(lines)
            self._judge(records, rows)
        self._record_count += len(records)
        if self._parser.schemas is not None:
            self._parser.schemas.end_chunk()
        return Chunk(dict(zip(numbers, records, strict=True)), errors)

    def _parse(self, line: bytes, number: int) -> tuple[NewRecord, dict[str, Any]] | None:
        if self.is_judged:
            return self.encoded.get(line) or self._parser.parse(line, number)
        parsed = self._parser.parse(line, number)
        if parsed is not None and self._parser.schemas is not None and self._encoded_bytes < _ENCODED_BYTES_MAX:
            record, row = parsed
            self.encoded[line] = record, {name: row[name] for name in _PLACING_FIELDS if name in row}
            self._encoded_bytes += len(line) + len(record.key or b"") + len(record.value or b"") + _ENTRY_BYTES
        return parsed

    def _placed(self, records: list[NewRecord], rows: list[dict[str, Any]]) -> list[NewRecord]:
        args, count = self._args, self._plan.partition_count
        if args.partition is not None:
            return [each._replace(partition=args.partition) for each in records]
        if not self._parser.layout.has_records:
            return records
        # A line that names no source has been written by hand, and its partition is the user's choice if it exists.
        is_dumped = ["offset" in row or "topic" in row or (row.get("partition") or 0) >= count for row in rows]
        if not self.is_judged and args.partitioner != SAME and args.partitioner not in HASHES:
            fit = self._client.run(self.check.partitions_fit(list(compress(records, is_dumped))))
            if not self.is_placement_settled:
                self.partitions_fit = fit
                if self.keeps_partitions and not fit:
                    self.keeps_partitions, self.has_changed_placement = False, self._record_count > 0
        placed = []
        for record, has_source in zip(records, is_dumped, strict=True):
            index = record.partition
            if args.partitioner not in (None, SAME):
                index = None
            elif index is not None and has_source and not self.keeps_partitions:
                index = index % count if record.key is None else None  # records without keys keep their order
            placed.append(record if index == record.partition else record._replace(partition=index))
        return placed

    def _add(self, finding: Finding) -> None:
        self.findings.setdefault(finding.kind, finding)

    def _judge_layout(self, lines: list[bytes]) -> None:
        if len(self._first_lines) < 2:
            self._first_lines = [*self._first_lines, *filter(bytes.strip, lines)][:2]
            if finding := judge_layout(self._first_lines, self._parser.layout):
                self._add(finding)

    def _judge(self, records: list[NewRecord], rows: list[dict[str, Any]]) -> None:
        facts = self.check.records
        is_dumped = [isinstance(row.get("offset"), int) for row in rows]
        if any(is_dumped):
            facts.add_origins(list(compress(records, is_dumped)), list(compress(rows, is_dumped)))
        if self._parser.layout.has_records:
            is_dumped = [
                each or "key_fingerprint" in row or "value_fingerprint" in row
                for each, row in zip(is_dumped, rows, strict=True)
            ]
        if dumped := list(compress(records, is_dumped)):
            facts.add_foreign_ids(dumped, list(compress(rows, is_dumped)), self._parts_with_own_ids)
            self._judge_plain_dump(dumped)
        if not all(is_dumped):
            self._judge_by_last_record(records[is_dumped.index(False)])
        self._judge_named_registry(records)
        for finding in self._client.run(self.check.before_writing(records, time.time_ns() // 1_000_000)):
            self._add(finding)
        if self.has_changed_placement and facts.hashed_keys and facts.kept_keys.misplaced(self.check.partitioner):
            text = f"the source's partitions turn out not to fit {self._plan.topic}, but earlier records have kept them"
            self._add(Finding(Kind.KEY_PLACEMENT, f"{text}. Load them again with --partitioner auto"))

    def _judge_plain_dump(self, records: list[NewRecord]) -> None:
        """Find a dump without schemas for a topic that has one. A few such records may be the source's bad ones."""
        for part in set(self._parser.parts_with_subject) - self._tagged_parts:
            filled = [each for each in records if getattr(each, part) is not None]
            if any(schema_tag(part, getattr(each, part), each.headers) for each in filled):
                self._tagged_parts.add(part)
            elif filled:
                text = f"{self._plan.topic} has a schema for its {part}s, but those of the dump have none"
                self._add(Finding(Kind.UNENCODED, f"{text}. To encode decoded ones, pass --{part}-schema latest"))

    def _judge_by_last_record(self, record: NewRecord) -> None:
        """Find a schema in a registry that klamm cannot ask, by the topic's own records."""
        own, topic = self._parser.own, self._plan.topic
        if self._has_read_last_record or record.value is None or self._parser.has_options or self._plan.is_empty:
            return
        self._has_read_last_record = True
        if schema_tag("value", record.value, record.headers) or not own.is_unknown:
            return
        with suppress(*FAILURES):
            last = self._client.run(self._advisory.run(last_record(topic)))
            # Binary keys and longs often begin like an id. But nobody writes a JSON object into a topic of longs.
            if last is None or (len(last.value or b"") == _LONG_BYTES and not record.value.startswith(b"{")):
                return
            if evidence := schema_evidence(last._replace(key=None), topic):
                self._add(Finding(Kind.UNENCODED, f"{evidence}, but the input has none: to encode it, {own.advice}"))

    def _judge_named_registry(self, records: list[NewRecord]) -> None:
        """Warn if the cluster runs its own registry, and the named one is another cluster's. Some setups share one."""
        own, schemas = self._parser.own, self._parser.schemas
        if self._has_compared_registry or own.is_wanted or schemas is None or schemas.registry is None:
            return
        tags = (schema_tag(part, getattr(each, part), each.headers) for each in records for part in PARTS)
        if not schemas.unregistered and not any(tags):
            return
        self._has_compared_registry = True
        if own.named is None or own.named.url in ("", schemas.registry.address):
            return
        with suppress(*FAILURES, LookupError, TypeError):
            if schemas.registry.ask("/v1/metadata/id")["scope"]["clusters"]["kafka-cluster"] != own.named.cluster_id:
                text = (
                    f"the schema ids come from {schemas.registry.address}, which is another cluster's registry. "
                    f"A consumer that asks this cluster's own at {own.named.url} gets other schemas for them"
                )
                self._add(Finding(Kind.UNCHECKED_SCHEMA, text))

    def _find_registry(self) -> TargetRegistry:
        own, schemas = self._parser.own, self._parser.schemas
        if schemas is not None and schemas.registry is not None:
            return TargetRegistry(schemas.registry.schemas)
        with suppress(*FAILURES):
            return TargetRegistry(own.connection.schemas) if own.url else TargetRegistry(is_unknown=own.is_unknown)
        return TargetRegistry(is_unknown=True)


def _is_replaced(args: argparse.Namespace, part: str) -> bool:
    """Return whether an option gives the keys or values another schema than they have in the input."""
    is_fixed = part == "key" and args.key is not None
    return is_fixed or any(getattr(args, f"{part}_{option}") for option in ("schema", "message", "proto"))
