"""Reads and writes Kafka's checkpoint files, which store one offset per partition of a log directory.

The first line is the version (`0`), the second is the number of entries, and each entry is a line `<topic> <partition>
<offset>`. The file is replaced atomically. An empty file is valid and has no entries, because Kafka creates empty
checkpoint files at startup.
"""

from __future__ import annotations

import re
from collections.abc import Mapping
from typing import TYPE_CHECKING, Final

from klamm.kproto.request import TopicPartition
from klamm.log.disk.disk import InvalidFile

if TYPE_CHECKING:
    from klamm.log.disk.disk import Disk
    from klamm.log.disk.sync_group import SyncGroup

RECOVERY_POINT: Final = "recovery-point-offset-checkpoint"
HIGH_WATERMARK: Final = "replication-offset-checkpoint"
LOG_START_OFFSET: Final = "log-start-offset-checkpoint"
CLEANER_OFFSET: Final = "cleaner-offset-checkpoint"
METADATA_TOPIC: Final = "__cluster_metadata"
"""The metadata topic, whose single partition also appears in the checkpoints."""


_LINE_END: Final = re.compile(r"\r\n|\r|\n")
_SPACES: Final = re.compile(r"[ \t\f\v]+")
_NUMBER: Final = re.compile(r"[+-]?[0-9]+\Z")
INT32: Final = 31
INT64: Final = 63


class MalformedCheckpoint(InvalidFile):
    """A checkpoint file with an invalid format."""


def checkpoint_lines(data: bytes, path: str) -> list[list[str]]:
    """Return the entries of a checkpoint file, each split into words. A file without a count line has no entries.

    Raises MalformedCheckpoint for input that Kafka's reader rejects.
    """
    try:
        lines = _LINE_END.split(data.decode())
    except UnicodeDecodeError:
        raise MalformedCheckpoint(path, "is not a text file") from None
    if not lines[-1]:
        del lines[-1]
    if not lines:
        return []
    if (version := number(lines[0], INT32, path)) != 0:
        raise MalformedCheckpoint(path, f"has version {version}, only version 0 is supported")
    if len(lines) == 1:
        return []
    count = number(lines[1], INT32, path)
    entries = [_SPACES.split(line.rstrip()) for line in lines[2:]]
    if len(entries) != count:
        raise MalformedCheckpoint(path, f"has {len(entries)} entries instead of {count}")
    return entries


def number(text: str, bits: int, path: str) -> int:
    """Parse a signed decimal number of `bits` bits. Raises MalformedCheckpoint."""
    if len(text) > 20 or not _NUMBER.match(text) or not -(1 << bits) <= (value := int(text)) < 1 << bits:
        raise MalformedCheckpoint(path, f"has {text[:40]!r} instead of a number")
    return value


def is_complete(disk: Disk, path: str) -> bool:
    """Return whether a checkpoint file is valid and has a count line, so that a partition's absence means something."""
    try:
        read_offsets(disk, path)
        return len(disk.read(path).split()) >= 2
    except (MalformedCheckpoint, OSError):
        return False


def read_offsets(disk: Disk, path: str) -> dict[TopicPartition, int]:
    """Return the offsets in a checkpoint file by (topic, partition).

    If the file is missing, the result is empty. Raises MalformedCheckpoint.
    """
    try:
        data = disk.read(path)
    except FileNotFoundError:
        return {}
    offsets = {}
    for words in checkpoint_lines(data, path):
        if len(words) != 3:
            raise MalformedCheckpoint(path, f"has the invalid entry {' '.join(words)[:80]!r}")
        offsets[words[0], number(words[1], INT32, path)] = number(words[2], INT64, path)
    return offsets


def salvage_offsets(disk: Disk, path: str) -> dict[TopicPartition, int]:
    """Return the entries that can still be parsed with certainty from a damaged checkpoint file."""
    offsets: dict[TopicPartition, int] = {}
    for line in disk.read(path).decode("utf-8", "replace").split("\n")[2:-1]:
        words = line.split()  # Kafka on Windows ends lines with CR LF
        if len(words) == 3 and all(each.isascii() and each.isdecimal() and len(each) < 20 for each in words[1:]):
            offsets[words[0], int(words[1])] = int(words[2])
    return offsets


def write_offsets(disk: Disk | SyncGroup, path: str, offsets: Mapping[TopicPartition, int]) -> None:
    """Replace the checkpoint file atomically."""
    lines = [f"{topic} {index} {offset}\n" for (topic, index), offset in sorted(offsets.items())]
    disk.write_atomic(path, f"0\n{len(lines)}\n{''.join(lines)}".encode())
