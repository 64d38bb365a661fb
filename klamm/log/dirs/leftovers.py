"""Handles partition directories whose names end in `-delete`, `-future` or `-stray`.

Like Kafka, klamm deletes a partition with a single rename and removes the files later, at the next startup if
necessary.
"""

from __future__ import annotations

import logging
import re
from typing import TYPE_CHECKING, Final

from klamm.log.partition import partition_metadata
from klamm.log.partition.partition_metadata import InconsistentTopicId
from klamm.tuples import NamedTuple

if TYPE_CHECKING:
    from klamm.log.disk.disk import Disk
    from klamm.log.disk.log_dir import LogDir, Pending
    from klamm.runtime.entropy import Entropy

_logger = logging.getLogger(__name__)

DELETE_SUFFIX: Final = "-delete"
FUTURE_SUFFIX: Final = "-future"
STRAY_SUFFIX: Final = "-stray"
_NAME_BYTES_MAX: Final = 255
_SUFFIXED: Final = r"(?P<partition>\S+-\S+)\.\S+(?P<suffix>-delete|-future|-stray)\Z"
_PARTITION: Final = re.compile(r"(?P<topic>.+)-(?P<partition>\d{1,10})\Z", re.ASCII | re.DOTALL)


class PartitionName(NamedTuple):
    """The parsed name of a partition directory. `suffix` is empty, `-delete`, `-future` or `-stray`."""

    topic: str
    partition: int
    suffix: str = ""


def parse_name(name: str) -> PartitionName | None:
    """Parse the name of a partition directory. Return None if the name is invalid."""
    has_suffix = name.endswith((DELETE_SUFFIX, FUTURE_SUFFIX, STRAY_SUFFIX))
    suffixed = re.match(_SUFFIXED, name) if has_suffix else None
    if has_suffix and suffixed is None:
        return None
    match = _PARTITION.match(name if suffixed is None else suffixed["partition"])
    if match is None:
        return None
    return PartitionName(match["topic"], int(match["partition"]), "" if suffixed is None else suffixed["suffix"])


def suffixed_name(topic: str, index: int, suffix: str, entropy: Entropy) -> str:
    """Return a unique directory name with `suffix`. A long topic name is shortened to fit into 255 bytes."""
    rest = f"-{index}.{entropy.uuid().hex()}{suffix}"
    return topic[: _NAME_BYTES_MAX - len(rest)] + rest


def topic_id_of(disk: Disk, path: str) -> bytes | None:
    """Return the topic id stored in a partition directory, or None.

    An invalid file raises OSError, because Kafka takes the log directory offline in that case.
    """
    try:
        return partition_metadata.read_topic_id(disk, f"{path}/{partition_metadata.FILE}")
    except InconsistentTopicId as error:
        raise OSError(str(error)) from None


def begin_delete(
    directory: LogDir,
    name: str,
    topic: str,
    index: int,
    delay_ms: int,
    *,
    wait: bool = True,
    pending: Pending | None = None,
) -> None:
    """Rename a partition directory now, and delete its files after `delay_ms` and `pending`. Raises OSError."""
    target = f"{directory.path}/{suffixed_name(topic, index, DELETE_SUFFIX, directory.entropy)}"
    directory.disk.rename(f"{directory.path}/{name}", target, wait=wait)
    directory.delete_later([target], delay_ms, pending)


def make_stray(directory: LogDir, name: str, topic: str, index: int, reason: str, *, wait: bool = True) -> None:
    """Rename a partition directory that does not belong to this broker, so that its name ends in `-stray`.

    Its files are kept. Raises OSError.
    """
    target = suffixed_name(topic, index, STRAY_SUFFIX, directory.entropy)
    directory.disk.rename(f"{directory.path}/{name}", f"{directory.path}/{target}", wait=wait)
    directory.disk.fsync_directory(directory.path)
    _logger.warning(
        "%s/%s %s: renamed to %s; delete it if it is not needed",
        directory.path,
        name,
        reason,
        target,
    )


def resume(directory: LogDir, name: str, parsed: PartitionName, delay_ms: int) -> None:
    """Handle a suffixed partition directory at startup.

    A `-delete` directory is scheduled for deletion. A `-stray` or `-future` directory is kept, and a warning is logged.
    """
    path = f"{directory.path}/{name}"
    if parsed.suffix == DELETE_SUFFIX:
        directory.delete_later([path], delay_ms)
    elif parsed.suffix == STRAY_SUFFIX:
        _logger.warning("%s is a stray partition and is ignored; delete it if it is not needed", path)
    else:
        leave_alone(path)


def leave_alone(path: str) -> None:
    """Log a warning that a future log is ignored, for example because its replica is not on this node.

    Its files are kept.
    """
    _logger.warning("%s is an unfinished move of a replica, and not used", path)


def promote(directory: LogDir, name: str, parsed: PartitionName, reason: str) -> None:
    """Rename a suffixed partition directory to its plain name. Raises OSError."""
    target = f"{parsed.topic}-{parsed.partition}"
    directory.disk.rename(f"{directory.path}/{name}", f"{directory.path}/{target}")
    directory.disk.fsync_directory(directory.path)
    _logger.info("renamed %s/%s to %s: %s", directory.path, name, target, reason)
