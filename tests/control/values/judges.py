"""Judges `produce` by Confluent's serializers, `where` by the values that were written, and `decode` by the bytes.

Each judge yields the faults that it finds for one seed. It uses only klamm's public interface.
"""

import base64
import itertools
import json
import math
import struct
import warnings
from collections.abc import Callable, Iterator
from contextlib import suppress
from datetime import UTC, date, datetime, time
from decimal import Decimal
from functools import partial
from random import Random
from typing import Any, NamedTuple
from uuid import UUID

from confluent_kafka.schema_registry import Schema, SchemaRegistryClient
from confluent_kafka.schema_registry.avro import AvroDeserializer, AvroSerializer
from confluent_kafka.schema_registry.json_schema import JSONDeserializer, JSONSerializer
from confluent_kafka.schema_registry.protobuf import ProtobufDeserializer, ProtobufSerializer
from confluent_kafka.serialization import SerializationContext
from google.protobuf import json_format

from klamm.testing import Cluster, ControlError
from tests.control.values import generated

REFUSED, UNREADABLE = "<refused>", "<unreadable>"
VALUES_PER_SCHEMA = 6
_topics = (f"t{number}" for number in itertools.count())


class Fault(NamedTuple):
    kind: str
    schema: Any
    passed: Any
    result: Any


class Subject(NamedTuple):
    """A registered schema, with Confluent's serializer and deserializer. `part` is "key" or "value"."""

    kind: str
    topic: str
    part: str
    schema: Any
    draw: Callable[[], Any]
    serialize: Callable[[Any], bytes]
    deserialize: Callable[[bytes], Any]


def new_subject(registry: SchemaRegistryClient, kind: str, random: Random) -> Subject:
    topic, part = next(_topics), random.choice(["key", "value", "value"])
    context = SerializationContext(topic, part)
    options = {"subject.name.strategy.type": "TOPIC"}
    if kind == "PROTOBUF":
        message, draw = generated.protobuf_schema(random)
        write, read = ProtobufSerializer(message, registry, options), ProtobufDeserializer(message, options)
        write(message(), context)  # registers the schema
        return Subject(
            kind, topic, part, [(each.name, each.type) for each in message.DESCRIPTOR.fields], draw,
            lambda value: write(_as_message(value, message()), context),
            lambda data: read(data, context),
        )  # fmt: skip
    schema, draw = generated.AvroSchemas(random).root() if kind == "AVRO" else generated.json_schema(random)
    text = Schema(json.dumps(schema), kind)
    registry.register_schema(f"{topic}-{part}", text)
    if kind == "AVRO":
        write, read = AvroSerializer(registry, text.schema_str, conf=options), AvroDeserializer(registry, conf=options)
    else:
        write, read = JSONSerializer(text, registry, conf=options), JSONDeserializer(text, conf=options)
    return Subject(kind, topic, part, schema, draw, partial(write, ctx=context), partial(read, ctx=context))


def _with_scalars(convert: Callable[[Any], Any], value: Any) -> Any:
    if isinstance(value, dict):
        return {name: _with_scalars(convert, item) for name, item in value.items()}
    if isinstance(value, list):
        return [_with_scalars(convert, item) for item in value]
    return convert(value)


def _as_message(value: Any, message: Any) -> Any:
    """Fill a message by Protobuf's JSON mapping, because Confluent's serializer only takes messages."""
    return json_format.ParseDict(_with_scalars(_as_protobuf_json, value), message)


def _as_protobuf_json(value: Any) -> Any:
    if isinstance(value, bytes):
        return base64.b64encode(value).decode()
    if isinstance(value, float) and not math.isfinite(value):
        return json.dumps(value)
    if isinstance(value, Decimal):
        return float(value)
    if isinstance(value, UUID):
        return str(value)
    return value.isoformat() if isinstance(value, date | time) else value


# -- comparisons


def is_same(first: Any, second: Any) -> bool:
    """Compare types and values, at any depth. NaN equals NaN."""
    if isinstance(first, dict) and isinstance(second, dict):
        return first.keys() == second.keys() and all(is_same(first[name], second[name]) for name in first)
    if isinstance(first, list) and isinstance(second, list):
        return len(first) == len(second) and all(map(is_same, first, second))
    if hasattr(first, "SerializeToString") and type(first) is type(second):
        return first.SerializeToString(deterministic=True) == second.SerializeToString(deterministic=True)
    return type(first) is type(second) and (first == second or repr(first) == repr(second) == "nan")


def spells(passed: Any, received: Any, kind: str) -> bool:
    """Return whether `passed` is `received`, a part of it, or one of its forms in docs/reference/values.md."""
    if hasattr(received, "DESCRIPTOR"):
        return _message_spells(passed, received)
    if kind == "AVRO" and isinstance(passed, tuple):
        return spells(passed[1], received, kind)
    if isinstance(passed, dict):
        if isinstance(received, dict) and all(
            name in received and spells(item, received[name], kind) for name, item in passed.items()
        ):
            return True
        return kind == "AVRO" and passed.keys() == {"string"} and spells(passed["string"], received, kind)
    if isinstance(passed, list):
        is_as_long = isinstance(received, list) and len(passed) == len(received)
        return is_as_long and all(spells(*pair, kind) for pair in zip(passed, received, strict=True))
    if _is_number(passed) and _is_number(received):
        is_read_as_double = kind == "JSON" and isinstance(passed, Decimal)
        return _is_same_number(passed, received, is_rounded=kind == "AVRO" or is_read_as_double)
    if kind != "AVRO" and isinstance(passed, date | time | UUID) and isinstance(received, str):
        return received == (str(passed) if isinstance(passed, UUID) else passed.isoformat()) or (
            isinstance(passed, datetime) and _reads_as(received, passed)
        )
    return is_same(passed, received) or (kind == "AVRO" and _is_avro_form(passed, received))


def _is_number(value: Any) -> bool:
    return isinstance(value, int | float | Decimal) and not isinstance(value, bool)


def _is_same_number(passed: Any, received: Any, *, is_rounded: bool) -> bool:
    if passed == received or str(passed) == str(received):
        return True
    if isinstance(passed, Decimal) or isinstance(received, Decimal):
        if Decimal(str(passed)) == Decimal(str(received)):
            return True
        is_rounded = is_rounded and isinstance(passed, Decimal)
    return is_rounded and isinstance(received, float) and received in (float(passed), _as_single(passed))


def _as_single(number: Any) -> float:
    return struct.unpack("f", struct.pack("f", float(number)))[0]


def _is_avro_form(passed: Any, received: Any) -> bool:
    if isinstance(passed, str):
        return _reads_as(passed, received)
    if isinstance(passed, datetime) and isinstance(received, datetime):  # a time without a zone is ambiguous
        return passed.tzinfo is None and received in (passed.astimezone(UTC), passed.replace(tzinfo=UTC))
    # The plain form of a date or time is a number. Confluent's serializer judges its unit.
    return _is_number(passed) and passed % 1 == 0 and isinstance(received, date | time)


def _reads_as(text: str, received: Any) -> bool:
    with suppress(ValueError, ArithmeticError):
        if isinstance(received, bytes):
            return text.encode("latin-1") == received
        if isinstance(received, Decimal | UUID):
            return type(received)(text) == received
        if isinstance(received, float):
            return text == json.dumps(received)
        if isinstance(received, date | time) and not text.isdecimal():
            parsed = type(received).fromisoformat(text)
            is_utc = isinstance(parsed, datetime) and parsed.tzinfo is None and received.tzinfo is not None
            return received == (parsed.replace(tzinfo=UTC) if is_utc else parsed)
    return False


def _message_spells(passed: Any, message: Any) -> bool:
    """Compare the fields that `passed` names, in the standard JSON mapping."""
    with suppress(json_format.ParseError, TypeError, FutureWarning):
        wanted = _as_message(passed, type(message)())
        return spells(json_format.MessageToDict(wanted), json_format.MessageToDict(message), "JSON")
    return False


# -- calls


def _warned(call: Callable[[], Any]) -> tuple[Any, list[str]]:
    """Return a control's result or REFUSED, and its warnings."""
    with warnings.catch_warnings(record=True) as caught:
        warnings.simplefilter("always")
        warnings.simplefilter("ignore", ResourceWarning)  # of an earlier test's garbage
        try:
            return call(), [str(each.message) for each in caught]
        except ControlError as error:
            assert error.status == 400, error
            return REFUSED, []


def attempt(function: Callable[[Any], Any], argument: Any, failure: str) -> Any:
    try:
        return function(argument)
    except Exception:  # the libraries raise many kinds
        return failure


def _produce(cluster: Cluster, subject: Subject, value: Any) -> tuple[Any, list[str]]:
    """Return the bytes that `produce` writes or REFUSED, and its warnings."""
    fields = {subject.part: value, f"{subject.part}_schema": "latest"}
    result, warned = _warned(lambda: cluster.produce(subject.topic, **fields))
    if result == REFUSED:
        return REFUSED, warned
    return getattr(cluster.records(subject.topic)[-1], subject.part), warned


def _values(subject: Subject) -> list[Any]:
    drawn = [subject.draw() for _ in range(VALUES_PER_SCHEMA)]
    return [value for value in drawn if value is not None]  # None is a tombstone


# -- judges


def judge_produce(cluster: Cluster, subject: Subject) -> Iterator[Fault]:
    """Check that a consumer gets what Confluent's serializer would give it, or else the very value that was passed."""
    for value in _values(subject):
        theirs = attempt(subject.serialize, value, REFUSED)
        expected = REFUSED if theirs == REFUSED else attempt(subject.deserialize, theirs, UNREADABLE)
        ours, warned = _produce(cluster, subject, value)
        if ours == REFUSED or warned:
            is_ambiguous = "fits both" in str(warned)  # Python reads both branches as a dict, but Java does not
            if is_same(expected, value) and not is_ambiguous:
                yield Fault("a correct value is refused or warned of", subject.schema, value, warned or ours)
            continue
        received = attempt(subject.deserialize, ours, UNREADABLE)
        if is_same(received, expected) or is_same(received, value):
            continue
        if received == UNREADABLE:
            yield Fault("a consumer cannot read the value", subject.schema, value, expected)
        elif expected not in (REFUSED, UNREADABLE) and not _is_closer(value, received, expected):
            yield Fault("the value differs from Confluent's", subject.schema, value, (received, expected))
        elif not spells(value, received, subject.kind):
            yield Fault("a value that does not fit is changed", subject.schema, value, received)


def _is_closer(passed: Any, received: Any, expected: Any) -> bool:
    """Return whether each part of `received` is either what was passed, or what Confluent's serializer makes of it."""
    if isinstance(passed, tuple):
        return _is_closer(passed[1], received, expected)
    if all(isinstance(each, dict) for each in (passed, received, expected)):
        return all(_is_closer(item, received.get(name), expected.get(name)) for name, item in passed.items())
    if all(isinstance(each, list) for each in (passed, received, expected)):
        return len(passed) == len(received) == len(expected) and all(map(_is_closer, passed, received, expected))
    return is_same(received, passed) or is_same(received, expected)


class Written(NamedTuple):
    """A record. `by_confluent` is what a consumer gets if Confluent's serializer writes the passed value."""

    passed: Any
    received: Any
    by_confluent: Any = REFUSED


def judge_where(cluster: Cluster, subject: Subject) -> Iterator[Fault]:
    """Check that each value finds its own records, written by `produce` and by Confluent's serializer, and no other."""
    cluster.create_topic(subject.topic)
    passed = []
    for value in _values(subject):
        if _produce(cluster, subject, value)[0] != REFUSED:
            passed.append(value)
        elif subject.kind == "PROTOBUF":  # `_as_message` takes more than any serializer, such as bytes for a string
            continue
        if (data := attempt(subject.serialize, value, REFUSED)) != REFUSED and has_kept(subject, value, data):
            cluster.produce(subject.topic, **{subject.part: data})
            passed.append(value)
    stored = [getattr(record, subject.part) for record in cluster.records(subject.topic)]
    received = [attempt(subject.deserialize, data, UNREADABLE) for data in stored]
    by_confluent = [attempt(lambda each: subject.deserialize(subject.serialize(each)), v, REFUSED) for v in passed]
    written = [Written(*row) for row in zip(passed, received, by_confluent, strict=True)]
    yield from _judge_filters(cluster, subject.topic, subject.part, subject.kind, subject.schema, written)


def has_kept(subject: Subject, value: Any, data: bytes) -> bool:
    """Return whether Confluent's serializer has written the value. It also turns any object into null or true."""
    received = attempt(subject.deserialize, data, UNREADABLE)
    forms = value, _with_scalars(_in_milliseconds, value)
    return any(spells(form, received, subject.kind) for form in forms)


def _in_milliseconds(value: Any) -> Any:
    if isinstance(value, datetime | time):
        return value.replace(microsecond=value.microsecond // 1000 * 1000)
    return value


def judge_where_in_plain_json(cluster: Cluster, random: Random) -> Iterator[Fault]:
    """Check `where` on JSON without a schema, written by `produce` and by `json.dumps`, and on unreadable data."""
    topic, part, draw = next(_topics), random.choice(["key", "value"]), generated.json_values(random)
    cluster.create_topic(topic)
    written = []
    for value in [draw() for _ in range(VALUES_PER_SCHEMA)]:
        if value is None:
            continue
        if not isinstance(value, str):  # `produce` writes a string as it is
            cluster.produce(topic, **{part: value})
            written.append(Written(value, value))
        with suppress(TypeError):
            cluster.produce(topic, **{part: json.dumps(value, sort_keys=True, indent=random.choice([None, 1]))})
            written.append(Written(value, value))
    yield from _judge_filters(cluster, topic, part, "PLAIN", part, written)

    wanted = {"id": "only in the unreadable record"}
    data = random.choice([repr(wanted).encode(), b"\0\0\x01\0\0" + json.dumps(wanted).encode(), b"\x81\xa2id"])
    cluster.produce(topic, **{part: data})
    found, warned = _warned(lambda: cluster.records(topic, where={part: wanted}, count=0))
    if not found and not warned:
        yield Fault("where skips unreadable data without a warning", part, wanted, data)


def _judge_filters(
    cluster: Cluster, topic: str, part: str, kind: str, schema: Any, written: list[Written]
) -> Iterator[Fault]:
    for value in {id(each.passed): each.passed for each in written}.values():
        found, warned = _warned(partial(cluster.records, topic, where={part: value}, count=0))
        offsets = REFUSED if found == REFUSED else {record.offset for record in found}
        yield from where_faults(kind, schema, written, value, offsets, warned=bool(warned))


def where_faults(
    kind: str, schema: Any, written: list[Written], value: Any, offsets: set[int] | str, *, warned: bool
) -> Iterator[Fault]:
    """Judge the offsets that `where` has found for `value`, or REFUSED. `written` has the record at each offset."""
    own = {offset: each for offset, each in enumerate(written) if each.passed is value}
    if offsets == REFUSED:
        if own:
            yield Fault("where refuses a value that was written", schema, value, offsets)
        return
    for offset in own.keys() - offsets:
        if not warned or is_same(own[offset].received, value):
            yield Fault("where misses the value", schema, value, own[offset].received)
    forms = [value, *(form for each in own.values() for form in (each.received, each.by_confluent))]
    for offset in offsets - own.keys():
        other = written[offset].received
        if kind == "PLAIN" and value == json.dumps(other, default=str):  # a string also matches the same bytes
            continue
        is_alike = any(is_same(each, other) or spells(each, other, kind) for each in forms)
        if not is_alike and not spells(value, written[offset].passed, kind) and not warned:
            yield Fault("where finds another value", schema, value, other)


def judge_decode(cluster: Cluster, subject: Subject, random: Random) -> Iterator[Fault]:
    """Check that records look alike only if their writers meant the same value."""
    numbers = [random.randrange(128) for _ in range(4)] + [random.randrange(10) for _ in range(4)]
    meanings: dict[bytes | None, Any] = {None: "<tombstone>"}
    for number in [*numbers, *(ord(str(number)[0]) for number in numbers)]:
        meanings[number.to_bytes(random.choice([2, 4, 8]), "big")] = ("binary", number)
    for value in [*numbers, None, *random.sample(generated.JSON_SCALARS, 6), [], {"id": None}]:
        meanings[json.dumps(value).encode()] = value
    for text in random.sample(generated.STRINGS, 4):
        meanings.setdefault(text.encode(), ("text", text))
    for value in _values(subject):
        if (data := attempt(subject.serialize, value, REFUSED)) != REFUSED:
            meanings[data] = ("serialized", data)
    cluster.produce(subject.topic, records=[{subject.part: data} for data in meanings])
    for decode in (True, "json"):
        seen: dict[str, bytes | None] = {}
        for data, record in zip(meanings, cluster.records(subject.topic, decode=decode), strict=True):
            other = seen.setdefault(repr(record[4:]), data)
            if not is_same(meanings[other], meanings[data]) and other != data:
                yield Fault("two different records look alike", subject.part, (other, data), record[4:])
