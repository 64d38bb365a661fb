"""Produces records that are entered in the console: suggests schemas, serializes the input, and sends it."""

from __future__ import annotations

import binascii
import struct
from contextlib import closing, suppress
from functools import partial
from typing import TYPE_CHECKING, Any, Final
from urllib.parse import quote
from uuid import UUID

from klamm.client.operation import LOOKUP_CLIENT_ID
from klamm.client.partitioners import JAVA
from klamm.client.producing import NewRecord, Producer, cause_in
from klamm.console.errors import ConsoleError, refused
from klamm.console.parameters import Parameters
from klamm.findings import Finding, Kind, Refusal
from klamm.kproto.errors import KafkaError
from klamm.record_tools.formats import NUMBERS
from klamm.record_tools.write_check.check import TargetRegistry, WriteCheck
from klamm.record_tools.write_check.facts import WritePlan, schema_tag
from klamm.record_tools.write_check.messages import form_for
from klamm.record_tools.write_check.target_queries import has_subject
from klamm.runtime.steps import Pace
from klamm.schemas.budget import Budget
from klamm.schemas.exact_json import decimal_of, read_exact, write_exact
from klamm.schemas.exported_records import SCHEMA_KINDS
from klamm.schemas.lookup import NoSchemaError, naming_header
from klamm.schemas.record_json import PARTS, as_base64
from klamm.schemas.values import real_number
from klamm.server.cluster_client import ClusterClient

if TYPE_CHECKING:
    from klamm.console.cluster import Cluster
    from klamm.kproto.records import Headers
    from klamm.runtime.steps import Work
    from klamm.schemas.lookup import Form, Schemas
    from klamm.schemas.values import Codec

Json = dict[str, Any]

_COPIES_MAX: Final = 100_000
_SENT_RECORDS: Final = 2000
_SENT_BYTES: Final = 4 * 1024 * 1024
"""The maximum size in bytes of one chunk of records. Many copies of a record are produced in such chunks.

A chunk also has at most `_SENT_RECORDS` records.
"""
_FORMATS: Final = ("text", "json", *NUMBERS, "uuid", "base64", "hex")
_OF_SCHEMA: Final = ("subject", "message", "like")
_OFFERS_MAX: Final = 50
_LOOKUP_TIMEOUT_MS: Final = 2000
_KINDS: Final = (Kind.UNENCODED, Kind.OTHER_MESSAGE, Kind.KEY_PLACEMENT, Kind.RETENTION)
_ADVICE: Final = {
    Kind.KEY_PLACEMENT: "To follow the topic's records, enter the partition",
    Kind.RETENTION: "Raise retention.ms, or leave out the timestamp",
}


class Producing:
    def __init__(self, schemas: Schemas) -> None:
        self._schemas = schemas
        self._next = 0

    def produce(self, cluster: Cluster, parameters: Parameters) -> Work[Json]:
        """Produce a record, or several copies of it. In copies, `{{n}}` is replaced by the copy's number.

        A finding is refused with status 409, unless the field `allow` lists its kind.
        """
        _check_fields(parameters)
        with closing(_lookups(cluster, parameters)) as lookups:
            return (yield from self._produce(cluster, lookups, parameters))

    def _produce(self, cluster: Cluster, lookups: ClusterClient, parameters: Parameters) -> Work[Json]:
        chosen = [] if parameters.get("partition") in (None, "") else [parameters.number("partition")]
        topic = cluster.topic(parameters.text("topic"), *chosen)
        copies = parameters.number("copies", 1, 1, _COPIES_MAX)
        plan = WritePlan(topic.name, len(topic.partitions), checks_keys=not chosen)
        entered = _InputSerializer(self._schemas.fresh(), parameters, copies, plan, lookups)
        headers = yield from entered.headers()
        now_ms = cluster.broker.kafka_clock.time_ms()
        timestamp = parameters.number("timestamp", now_ms)
        given_ms = None if timestamp == now_ms else timestamp
        producer, records, size = Producer(topic.name, 0), list[NewRecord](), 0
        for number in range(copies):
            copy = number if copies > 1 else None  # a single record may be a resent one that contains a literal {{n}}
            key = yield from entered.part("key", headers, copy)
            value = yield from entered.part("value", headers, copy)
            index = chosen[0] if chosen else None
            if index is None and key is None:  # round-robin over the partitions
                self._next += 1
                index = self._next % len(topic.partitions)
            records.append(NewRecord(index, key, value, headers, given_ms))
            size += len(key or b"") + len(value or b"")
            if len(records) == _SENT_RECORDS or size >= _SENT_BYTES or number == copies - 1:
                yield from entered.enforce(records, now_ms, sent_count=number + 1 - len(records))
                producer.partitioner = entered.check.partitioner
                results = yield from cluster.run(producer.produce(records, timestamp))
                for result in results:
                    if isinstance(result, KafkaError):
                        raise cause_in(results)[1]
                    last = result
                records, size = [], 0
            elif not number % 50:
                yield
        return {"topic": topic.name, "count": copies, "partition": last.partition, "offset": last.offset}

    def encode(self, cluster: Cluster, parameters: Parameters) -> Work[Json]:
        """Return the key, value and headers that `produce` would send, in base64, and any partitioner but Java's."""
        _check_fields(parameters)
        name = parameters.text("topic", "")
        topic = cluster.image.topics.by_name.get(name)
        plan = WritePlan(name, len(topic.partitions) if topic else 1, is_empty=topic is None)
        with closing(_lookups(cluster, parameters)) as lookups:
            entered = _InputSerializer(self._schemas.fresh(), parameters, 1, plan, lookups)
            headers = yield from entered.headers()
            parts: Json = {"headers": [[name, base64_or_null(data)] for name, data in headers]}
            for part in PARTS:
                data = yield from entered.part(part, headers)
                parts[part] = base64_or_null(data)
                if part == "key" and data is not None:
                    yield from entered.check.before_writing([NewRecord(None, data, None, (), None)], 0)
            if entered.check.partitioner != JAVA:
                parts["partitioner"] = entered.check.partitioner
        return parts

    def schemas(self, parameters: Parameters) -> Work[Json]:
        """List the latest key and value schemas of a topic, each with an example value."""
        topic, schemas = parameters.text("name"), self._schemas.fresh()
        offers: Json = {part: [] for part in PARTS}
        if not schemas.has_registry:
            return offers
        try:
            subjects = yield from schemas.ask(f"/subjects?subjectPrefix={quote(f':*:{topic}-', safe='')}")
        except NoSchemaError as error:
            raise ConsoleError(error.status, str(error)) from None
        endings = {subject: subject.rpartition(":")[2].removeprefix(f"{topic}-") for subject in subjects}
        for subject in sorted(subjects, key=lambda name: (endings[name] not in PARTS, name.startswith(":")))[
            :_OFFERS_MAX
        ]:
            with suppress(ValueError):
                schema, version = yield from schemas.of_subject(subject)
                about = {"id": schema.id, "subject": subject, "version": version, "kind": SCHEMA_KINDS[schema.kind]}
                for _, codec in sorted(schema.codecs.items())[:_OFFERS_MAX]:
                    if endings[subject] in (*PARTS, codec.name):  # TopicRecordNameStrategy appends the record name
                        message = codec.name if schema.kind == "PROTOBUF" else None
                        offer = {**about, "message": message, "example": (yield from _example(schemas, codec))}
                        offers["key" if endings[subject] == "key" else "value"].append(offer)
        return offers


def _lookups(cluster: Cluster, parameters: Parameters) -> ClusterClient:
    own = ClusterClient(cluster.broker, LOOKUP_CLIENT_ID, _LOOKUP_TIMEOUT_MS)
    return own.for_user(parameters.request).retrying_for(0)


def _check_fields(parameters: Parameters) -> None:
    parameters.refuse_unknown(["topic", "partition", "key", "value", "headers", "timestamp", "copies", "allow"])


def _example(schemas: Schemas, codec: Codec) -> Work[str]:
    try:
        return (yield from schemas.convert(lambda: write_exact(codec.example(), " "), 0))
    except ValueError:  # the example would be huge or infinitely recursive
        return "{}"


class _InputSerializer:
    """Serializes and judges the key, value and headers that a user has entered. Methods raise ConsoleError."""

    def __init__(
        self, schemas: Schemas, parameters: Parameters, copies: int, plan: WritePlan, lookups: ClusterClient
    ) -> None:
        self._schemas, self._parameters = schemas, parameters
        self._budget = Budget(copies * len(parameters.request.body))
        self._topic, self._allowed = plan.topic, parameters.allowed(_KINDS)
        self.check = WriteCheck(plan, lookups.run, _ADVICE, partial(TargetRegistry, schemas))
        self._findings: dict[Kind, Finding] = {}
        self._latest: dict[str, tuple[Form, set[str]] | None] = {}

    def enforce(self, records: list[NewRecord], now_ms: int, sent_count: int) -> Work[None]:
        """Judge the next records before they are sent."""
        findings = yield from self.check.before_writing(records, now_ms)
        try:
            self._allowed.enforce([*self._findings.values(), *findings])
        except Refusal as refusal:
            if sent_count:  # sending all copies again would be no way out
                raise ConsoleError(409, f"{refusal}\nThe first {sent_count} copies have been sent") from None
            raise refused(refusal) from None

    def part(self, part: str, headers: Headers, copy: int | None = None) -> Work[bytes | None]:
        """Serialize the key or value. JSON for a topic that has a schema is encoded with it."""
        entry = self._parameters.get(part)
        data = yield from self.data(entry, part, headers, copy)
        if data is None or Kind.UNENCODED in self._allowed.kinds or schema_tag(part, data, headers):
            return data
        if part not in self._latest:
            self._latest[part] = yield from self._latest_form(part)
        if (latest := self._latest[part]) is None:
            return data
        first, held = latest
        try:
            if isinstance(entry, dict) and entry.get("format", "text") not in ("text", "json"):
                raise ValueError("it has no schema id")
            content = yield from self._schemas.aside(lambda: read_exact(data.decode()), len(data))
            form = yield from form_for(self._schemas, first, part, content, held)
            if isinstance(form, Finding):
                self._findings.setdefault(form.kind, form._replace(text=f"{form.text}. Choose the message"))
                form = first
            return (yield from self._schemas.convert(partial(form.write, content), len(data), self._budget))
        except ValueError as error:
            text = f"the {part} does not fit the schema of {self._topic}: {error}"
            self._findings.setdefault(Kind.UNENCODED, Finding(Kind.UNENCODED, text))
            return data

    def _latest_form(self, part: str) -> Work[tuple[Form, set[str]] | None]:
        """Return the topic's latest schema with the Protobuf messages that its records hold, or None if it has none."""
        subject = f"{self._topic}-{part}"
        with suppress(ValueError):
            if self._schemas.has_registry and (yield from has_subject(self._schemas, subject)):
                schema, _ = yield from self._schemas.of_subject(subject)
                return schema.form(), (yield from self.check.recent_messages(part)) if len(schema.codecs) > 1 else set()
        return None

    def headers(self) -> Work[Headers]:
        pairs = self._parameters.get("headers") or []
        if not isinstance(pairs, list):
            raise ConsoleError(400, "headers must be a list of pairs")
        headers, pace = [], Pace()
        for item in pairs:
            if not isinstance(item, list) or len(item) != 2 or not isinstance(item[0], str):
                raise ConsoleError(400, "a header must be a pair of a name and a value")
            headers.append((item[0], (yield from self.data(item[1], f"header {item[0]}", ()))))
            if pace.is_over():
                yield
        return tuple(headers)

    def data(self, entry: Any, name: str, headers: Headers, copy: int | None = None) -> Work[bytes | None]:
        """Serialize one key, value or header value: a string, null, or `{"format": ..., "text": ...}`."""
        if entry is None:
            return None
        if isinstance(entry, str):
            entry = {"format": "text", "text": entry}
        if not isinstance(entry, dict) or not isinstance(entry.get("text"), str):
            raise ConsoleError(400, f"{name} must be a string, null, or an object with format and text")
        kind, text = entry.get("format", "text"), entry["text"]
        if copy is not None:
            text = text.replace("{{n}}", str(copy))
        if kind == "null":
            return None
        if kind == "schema":
            return (yield from self._with_schema(Parameters(entry), text, name, headers))
        if kind not in _FORMATS:
            raise ConsoleError(400, f"unknown format {kind!r}: use {', '.join(_FORMATS)}, schema or null")
        try:
            return (yield from self._schemas.aside(lambda: _encoded(kind, text), len(text)))
        except (ValueError, OverflowError, struct.error) as error:
            raise ConsoleError(400, f"{name} is not {kind}: {error}") from None

    def _with_schema(self, entry: Parameters, text: str, name: str, headers: Headers) -> Work[bytes]:
        schemas, schema_id, topic = self._schemas, entry.get("schema"), self._parameters.text("topic", "")
        if not isinstance(schema_id, int) or not 0 <= schema_id < 1 << 31:
            raise ConsoleError(400, f"{name}: schema must be the id of a schema")
        if not schemas.has_registry:
            raise ConsoleError(400, "there is no Schema Registry; start klamm with --registry")
        subject, message, like = (entry.text(field, "") if entry.get(field) else "" for field in _OF_SCHEMA)
        try:
            original, former = binascii.a2b_base64(like), None
            with suppress(ValueError):
                former = yield from schemas.of_record(topic, name, original, headers)
            schema = yield from schemas.with_id(schema_id, subject or f"{topic}-{name}")
            if (
                former is not None
                and not message
                and former.codec.name in (each.name for each in schema.codecs.values())
            ):
                message = former.codec.name
            form = schema.form(message)
            if former is not None and former.schema.id == schema_id and former.codec.name == form.codec.name:
                form = former if not subject or former.schema.context == schema.context else form
            if form is not former and naming_header(name, headers):
                raise ValueError(f"the header __{name}_schema_id names another schema or message")
            work = partial(_written, form, text, original if form is former and like else None)
            return (yield from schemas.convert(work, len(text) + len(original), self._budget))
        except NoSchemaError as error:
            reason = f"there is no schema with the id {schema_id}" if error.status == 404 else str(error)
            raise ConsoleError(error.status, reason) from None
        except ValueError as error:
            raise ConsoleError(400, f"{name} does not match schema {schema_id}: {error}") from None


def _written(form: Form, text: str, original: bytes | None) -> bytes:
    """Serialize the JSON `text` with the schema `form`.

    If `original` already decodes to the same value, return those bytes.
    """
    value = read_exact(text)
    with suppress(ValueError):
        if original is not None and form.decodes_to(original, write_exact(value)):
            return original
    return form.write(value)


def _encoded(kind: str, text: str) -> bytes:
    if kind in ("float", "double"):
        is_finite = decimal_of(text) is not None
        return struct.pack(NUMBERS[kind], real_number(float(text) if is_finite else text, is_single=kind == "float"))
    if kind in NUMBERS:
        return int(text).to_bytes(struct.calcsize(NUMBERS[kind]), "big", signed=True)
    if kind == "uuid":
        return UUID(text.strip()).bytes
    if kind == "base64":
        return binascii.a2b_base64(text, strict_mode=True)
    if kind == "hex":
        return bytes.fromhex(text)
    if kind == "json":
        read_exact(text)
    return text.encode()


def base64_or_null(data: bytes | None) -> str | None:
    return None if data is None else as_base64(data)
