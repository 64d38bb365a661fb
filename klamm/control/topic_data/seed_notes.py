"""Remembers what a data directory was seeded with, so that the next startup can tell an edited declaration.

Each broker keeps the notes in a plain file in its log directory. Kafka ignores such files, and clients do not see it.
"""

from __future__ import annotations

import json
from collections.abc import Mapping, Sequence
from contextlib import suppress
from typing import TYPE_CHECKING, Any, Final

from klamm.schemas.record_json import as_base64, from_object
from klamm.tuples import NamedTuple

if TYPE_CHECKING:
    from klamm.client.producing import NewRecord
    from klamm.control.call import ControlCall
    from klamm.control.node_context import NodeContext

NOTES_FILE: Final = "klamm.seed.json"
UNFINISHED: Final = "unfinished"
"""The digest of a seeding that has begun. It differs from that of any records."""


class TopicNote(NamedTuple):
    """A topic's last declaration. In the topic with `topic_id`, the records before `ends` are the seed's."""

    partitions: int = -1
    replication_factor: int = -1
    config: Mapping[str, str] = {}
    digest: str = ""
    topic_id: str = ""
    ends: Sequence[int] = ()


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
                    topics = {name: TopicNote(**row) for name, row in stored["topics"].items()}
                    self._serial, self.topics, self.groups = stored["serial"], topics, dict(stored["groups"])
        self._saved = self._content()

    async def save(self, call: ControlCall) -> None:
        if self.are_stored and (content := self._content()) != self._saved:
            self._serial += 1
            await call.run_on_brokers(_write, json.dumps({"serial": self._serial, **content}, indent=1).encode())
            self._saved = content

    async def note_records(self, call: ControlCall, name: str, digest: str, topic_id: str, ends: Sequence[int]) -> None:
        self.topics[name] = self.topics.get(name, TopicNote())._replace(digest=digest, topic_id=topic_id, ends=ends)
        await self.save(call)

    def _content(self) -> dict[str, Any]:
        topics = {name: note._replace(ends=list(note.ends))._asdict() for name, note in self.topics.items()}
        return {"topics": topics, "groups": dict(self.groups)}


# -- inside a broker --


def _read(context: NodeContext) -> list[bytes]:
    files = [(each.disk, f"{each.path}/{NOTES_FILE}") for each in context.broker.log_dirs.healthy]
    return [disk.read(path) for disk, path in files if disk.exists(path)]


def _write(context: NodeContext, data: bytes) -> None:
    """Replace the file. That waits for the disk, but only while a startup or a reset holds the clients."""
    directory = next(iter(context.broker.log_dirs.healthy))
    directory.disk.write_atomic(f"{directory.path}/{NOTES_FILE}", data)
