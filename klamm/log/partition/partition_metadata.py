"""Reads and writes `partition.metadata`, which holds the topic id of a partition directory.

The file has two lines, `version: 0` and `topic_id: <uuid>`, without a trailing newline.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from klamm.kproto.uuids import ZERO, uuid_bytes, uuid_text
from klamm.log.disk.disk import InvalidFile

if TYPE_CHECKING:
    from klamm.log.disk.disk import Disk

FILE: Final = "partition.metadata"


class InconsistentTopicId(InvalidFile):
    """A `partition.metadata` file that is invalid or has another topic id."""


def read_topic_id(disk: Disk, path: str) -> bytes | None:
    """Return the 16-byte topic id, or None if the file is missing. Raises InconsistentTopicId."""
    try:
        text = disk.read(path).decode()
    except FileNotFoundError:
        return None
    except UnicodeDecodeError:
        raise InconsistentTopicId(path, "is not a text file") from None
    try:
        fields = dict(line.split(": ", 1) for line in text.splitlines() if line)
        if fields["version"] != "0":
            raise InconsistentTopicId(path, f"has version {fields['version']}, only version 0 is supported")
        topic_id = uuid_bytes(fields["topic_id"].strip())
    except (KeyError, ValueError):
        raise InconsistentTopicId(path, "has no version or topic id") from None
    if topic_id == ZERO:
        raise InconsistentTopicId(path, "has the zero topic id")
    return topic_id


def encode(topic_id: bytes) -> bytes:
    return f"version: 0\ntopic_id: {uuid_text(topic_id)}".encode()


def write_topic_id(disk: Disk, path: str, topic_id: bytes) -> None:
    """Replace the file atomically."""
    disk.write_atomic(path, encode(topic_id))
