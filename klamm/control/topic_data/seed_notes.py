"""Remembers what a data directory was seeded with, so that the next startup can tell an edited declaration.

Each broker keeps the notes in a plain file in its log directory. Kafka ignores such files, and clients do not see it.
"""

from __future__ import annotations

import json
from collections.abc import Iterable, Mapping, Sequence
from contextlib import suppress
from typing import TYPE_CHECKING, Any, Final

from klamm.schemas.record_json import as_base64, from_object
from klamm.tuples import NamedTuple

if TYPE_CHECKING:
    from klamm.client.producing import NewRecord
    from klamm.control.call import ControlCall
    from klamm.control.node_context import NodeContext
    from klamm.kproto.records import Record

NOTES_FILE: Final = "klamm.seed.json"
UNFINISHED: Final = "unfinished"
"""The digest of a seeding that has begun. It differs from that of any records."""
_HASH_DIGITS: Final = 16


class TopicNote(NamedTuple):
    """A topic's last declaration. `subject_parts` has "key" and "value" if a declared subject encodes such objects.

    `hashes` has one string per partition, with the `hash_of` the seed's record at each offset. Offsets alone prove
    nothing: after a log has lost its unsynced tail, other records get the same ones.
    """

    partitions: int = -1
    replication_factor: int = -1
    config: Mapping[str, str] = {}
    digest: str = ""
    topic_id: str = ""
    hashes: Sequence[str] = ()
    subject_parts: Sequence[str] = ()


def hash_of(record: NewRecord | Record) -> str:
    """Hash a serialized record's key, value and headers."""
    from hashlib import sha256

    parts = [record.key, record.value]
    for name, value in record.headers:
        parts += name.encode(errors="backslashreplace"), value
    digest = sha256()
    for part in parts:
        digest.update(b"-" if part is None else b"%d:%b" % (len(part), part))
    return digest.hexdigest()[:_HASH_DIGITS]


def join_hashes(by_offset: Mapping[int, str]) -> str:
    """Build a partition's string for `TopicNote.hashes`. An offset without a hash matches no record."""
    return "".join(by_offset.get(offset, "-" * _HASH_DIGITS) for offset in range(max(by_offset, default=-1) + 1))


def hash_at(hashes: str, offset: int) -> str:
    return hashes[offset * _HASH_DIGITS : (offset + 1) * _HASH_DIGITS]


def ends_of(hashes: Iterable[str]) -> list[int]:
    """Return the offset after the seed's last record in each partition."""
    return [len(each) // _HASH_DIGITS for each in hashes]


def digest_of(records: Sequence[NewRecord | dict[str, Any]]) -> str:
    """Hash records as they are declared, because their bytes change with a subject's latest schema. "" means none."""
    if not records:
        return ""
    from hashlib import sha256

    digest = sha256()
    for record in records:
        if isinstance(record, dict):
            with suppress(ValueError, TypeError):  # the digest must not depend on whether the registry is on
                record = from_object(record)
        text = json.dumps(sorted(record.items()), default=as_base64) if isinstance(record, dict) else ascii(record[:])
        digest.update(text.encode())
    return digest.hexdigest()


def _topic_note(row: dict[str, Any]) -> TopicNote:
    """Parse a stored note. Raises TypeError. A note with `ends` in place of hashes gets them from the next match."""
    ends = row.pop("ends", [])
    row.setdefault("subject_parts", ["key", "value"])  # if they are unknown, no subject may count as new
    note = TopicNote(**row)
    types = int, int, dict, str, str, list | tuple, list | tuple
    if not isinstance(ends, list) or not all(map(isinstance, note, types)):
        raise TypeError("a field has the wrong type")
    _check_strings([*note.config.values(), *note.hashes, *note.subject_parts])
    return note


def _check_strings(values: Iterable[object]) -> None:
    if not all(isinstance(each, str) for each in values):
        raise TypeError("a value is not a string")


class SeedNotes:
    """A cluster's notes. Until `load` is called, as in a cluster in memory, nothing is stored."""

    def __init__(self) -> None:
        self.are_stored = False
        self.topics: dict[str, TopicNote] = {}
        self.groups: dict[str, Mapping[str, str]] = {}
        """The declared settings of each group."""
        self._serial = 0
        self._saved = self._content()

    async def load(self, call: ControlCall) -> None:
        """Read the newest notes. A broker can have older ones, or none, because it was down or is new."""
        self.are_stored = True
        for data in (each for of_broker in await call.run_on_brokers(_read) for each in of_broker):
            with suppress(ValueError, TypeError, KeyError, AttributeError):  # without notes, no record is deleted
                stored = json.loads(data)
                if stored["serial"] > self._serial:
                    topics = {name: _topic_note(row) for name, row in stored["topics"].items()}
                    _check_strings(value for config in stored["groups"].values() for value in config.values())
                    self._serial, self.topics, self.groups = stored["serial"], topics, dict(stored["groups"])
        self._saved = self._content()

    async def save(self, call: ControlCall) -> None:
        if self.are_stored and (content := self._content()) != self._saved:
            self._serial += 1
            await call.run_on_brokers(_write, json.dumps({"serial": self._serial, **content}, indent=1).encode())
            self._saved = content

    async def note_records(
        self, call: ControlCall, name: str, digest: str, topic_id: str, hashes: Sequence[str]
    ) -> None:
        self.topics[name] = self.topics.get(name, TopicNote())._replace(digest=digest, topic_id=topic_id, hashes=hashes)
        await self.save(call)

    def _content(self) -> dict[str, Any]:
        topics = {
            name: note._replace(hashes=[*note.hashes], subject_parts=[*note.subject_parts])._asdict()
            for name, note in self.topics.items()
        }
        return {"topics": topics, "groups": dict(self.groups)}


# -- inside a broker --


def _read(context: NodeContext) -> list[bytes]:
    files = [(each.disk, f"{each.path}/{NOTES_FILE}") for each in context.broker.log_dirs.healthy]
    return [disk.read(path) for disk, path in files if disk.exists(path)]


def _write(context: NodeContext, data: bytes) -> None:
    """Replace the file. That waits for the disk, but only while a startup or a reset holds the clients."""
    directory = next(iter(context.broker.log_dirs.healthy))
    directory.disk.write_atomic(f"{directory.path}/{NOTES_FILE}", data)
