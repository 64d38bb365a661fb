"""Asks the target of a write, and its Schema Registry, for the facts that the check needs."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Callable, Mapping, Sequence
from contextlib import suppress
from typing import TYPE_CHECKING, Final
from urllib.parse import quote

from klamm.client.configs import TOPIC, describe_configs
from klamm.client.key_placement import KeyPlacement, ReadLimit, read_recent
from klamm.client.offsets import log_ranges
from klamm.client.reading import Reader
from klamm.kproto.errors import KafkaError
from klamm.record_tools.write_check.facts import OwnRecord, Registered, SchemaTag, SchemaUse, TopicSettings, schema_tag
from klamm.schemas.wire_prefix import header_name

if TYPE_CHECKING:
    from klamm.client.operation import Operation
    from klamm.client.reading import Consumed
    from klamm.kproto.records import Headers
    from klamm.runtime.steps import Work
    from klamm.schemas.lookup import Form, Schemas

    Tags = Mapping[SchemaTag, Mapping[bytes, Headers]]

_SETTINGS: Final = ("cleanup.policy", "retention.ms", "message.timestamp.type")
_READ_LIMIT: Final = ReadLimit(size_bytes=2 * 1024 * 1024, time_ms=500)
"""A write must not wait long. This is enough for all recent records if they have up to 2 kB each."""
_START_BYTES: Final = 16
"""Enough for a schema id and the indexes of a nested Protobuf message."""
_NOT_FOUND: Final = 404
_WINDOW_BYTES: Final = (0, 8, 12, 16)
"""What Kafka Streams appends to a key: nothing, a window's start, also a sequence number, or a session's bounds."""


def topic_settings(topic: str) -> Operation[TopicSettings]:
    described = yield from describe_configs(TOPIC, [topic], keys=_SETTINGS)
    settings = {row.name: row.value or "" for row in described.get(topic, ())}
    # With LogAppendTime, a record's age counts from its arrival.
    deletes = (
        "delete" in settings.get("cleanup.policy", "") and settings.get("message.timestamp.type") != "LogAppendTime"
    )
    return TopicSettings(int(settings.get("retention.ms") or -1) if deletes else -1)


def has_any(topic: str, candidates: Sequence[OwnRecord]) -> Operation[bool]:
    """Return whether the topic has one of the records at its offset. An edited record is another one."""
    ranges = yield from log_ranges(list({(topic, each.partition) for each in candidates}), is_partial=True)
    for index, offset, own in candidates:
        start, end = ranges.get((topic, index), (0, 0))
        if start <= offset < end:
            reader = Reader({(topic, index): offset}, {(topic, index): offset + 1}, reset=None)
            for _, stored, _ in (yield from reader.read(wait_ms=100)):
                if (stored.key, stored.value) == (own.key, own.value) and own.timestamp_ms in (None, stored.timestamp):
                    return True
    return False


def _read_some(topic: str, partition_count: int, visit: Callable[[Consumed], object]) -> Operation[None]:
    with suppress(KafkaError):  # the records that have arrived are still evidence
        yield from read_recent(topic, partition_count, visit, _READ_LIMIT)


def recent_keys(topic: str, partition_count: int) -> Operation[KeyPlacement]:
    placement = KeyPlacement(topic, partition_count)
    yield from _read_some(topic, partition_count, lambda each: placement.add(each.record.key, each.partition_index))
    return placement


def recent_tags(topic: str, partition_count: int) -> Operation[Tags]:
    tags: defaultdict[SchemaTag, dict[bytes, Headers]] = defaultdict(dict)

    def visit(consumed: Consumed) -> None:
        record = consumed.record
        for part, data in ("key", record.key), ("value", record.value):
            if data is not None and (tag := schema_tag(part, data, record.headers)):
                naming = tuple((name, value) for name, value in record.headers if name == header_name(part))
                tags[tag][data[:_START_BYTES]] = naming

    yield from _read_some(topic, partition_count, visit)
    return dict(tags)


def messages_in(schemas: Schemas, topic: str, part: str, tags: Tags) -> Work[set[str]]:
    """Return the names of the Protobuf messages that the tagged keys or values hold. Raises ValueError."""
    names = set()
    for tag, starts in tags.items():
        for start, headers in starts.items() if tag.part == part else ():
            form = yield from schemas.of_record(topic, part, start, headers)
            if form is not None and form.schema.kind == "PROTOBUF":
                names.add(form.codec.name)
    return names


def has_subject(schemas: Schemas, subject: str) -> Work[bool]:
    """Raises ValueError. It asks for a list, because a 404 would show as an error in a test's report."""
    return subject in (yield from schemas.ask(f"/subjects?subjectPrefix={quote(subject, safe='')}"))


def registered(schemas: Schemas, topic: str, tag: SchemaTag, use: SchemaUse) -> Work[Registered | None]:
    """Look up a tag as a consumer of the topic would. Raises ValueError if the registry fails."""
    from klamm.schemas.lookup import optional_lookup  # whoever has made `Schemas` has imported it

    try:
        form = yield from schemas.of_record(topic, tag.part, use.data, use.headers)
    except ValueError as error:
        status = getattr(error, "status", None)
        if status is None:  # such as a Protobuf schema that lacks the message
            return Registered("", None, frozenset(), can_decode=False)
        if status != _NOT_FOUND:
            raise
        return None
    if form is None:
        return None
    schema, subjects, can_decode = form.schema, None, False
    with optional_lookup():
        query = f"&subject={quote(schema.context, safe='')}" if schema.context else ""
        names = yield from schemas.ask(f"/schemas/ids/{schema.id}/subjects?deleted=true{query}")
        subjects = [name.removeprefix(schema.context) for name in names]
    samples, is_exact = [use.data, *use.others], False
    with suppress(ValueError):
        can_decode = yield from schemas.convert(lambda: _fits(form, tag.part, use.data, is_exact=False), len(use.data))
        if use.may_be_chance:
            is_exact = yield from schemas.convert(
                lambda: all(_fits(form, tag.part, each, is_exact=True) for each in samples), sum(map(len, samples))
            )
    hashes = set()
    for is_normal in (False, True)[: len(use.fingerprint)]:  # only a Protobuf schema has the second
        hashes.add((yield from schemas.fingerprint(schema.id, schema.context, is_normal=is_normal)))
    return Registered(form.codec.name, subjects, frozenset(hashes), can_decode, is_exact)


def _fits(form: Form, part: str, data: bytes, *, is_exact: bool) -> bool:
    """Return whether a schema decodes the data, and with `is_exact` also encodes the result to the same bytes."""
    for suffix_bytes in _WINDOW_BYTES if part == "key" else (0,):
        content = data[: max(len(data) - suffix_bytes, 0)]
        with suppress(ValueError):
            decoded = form.read(content, is_readable=True)
            if not is_exact or form.write(decoded) == content:
                return True
    return False
