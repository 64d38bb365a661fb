"""The interface between the runtime and one kind of coordinator."""

from __future__ import annotations

from collections.abc import Callable, Iterable
from typing import TYPE_CHECKING, Any, Protocol, TypeAlias, runtime_checkable

from klamm.coordinators.runtime.coordinator_record import CoordinatorRecord, Entry, RecordTypes
from klamm.log.state_machine import Decision
from klamm.tuples import NamedTuple

if TYPE_CHECKING:
    from klamm.metadata.image.image import MetadataDelta, MetadataImage

Command: TypeAlias = Callable[[], Decision[Any, Entry]]


class Shard(Protocol):
    """The state of one partition of a coordinator's topic. Kafka calls this a CoordinatorShard.

    Only `apply` changes the persisted state. The commands of a shard are methods that return a `Decision`. A `Decision`
    holds the records to append, the response to send once they are committed, and the timers to set.
    """

    def begin_batch(self, base_offset: int, next_offset: int) -> None:
        """Tell the shard the offset range of the batch whose entries are applied next.

        This is called both after an append and while loading.
        """
        ...

    def apply(self, record: Entry) -> None:
        """Apply a log entry. This must accept anything that the log may contain."""
        ...

    def loaded(self, image: MetadataImage) -> Iterable[Command]:
        """Return the commands to run now that the log is loaded and the shard is active.

        Each command runs in a separate step.

        The commands set timers, or finish work that the previous leader left unfinished, such as writing missing
        transaction markers.
        """
        ...

    def on_image(self, delta: MetadataDelta, image: MetadataImage) -> Iterable[CoordinatorRecord | None]:
        """Handle a metadata change, and return the records to append with `append_in_chunks`.

        This is only called after `loaded`.
        """
        ...

    def clean_up(self) -> Iterable[CoordinatorRecord | None]:
        """Return the records of the periodic cleanup, such as tombstones for expired state.

        This is called every `cleanup_interval_ms`.
        """
        ...

    def unloaded(self, code: int) -> None:
        """Fail all pending replies with `code`, because this broker lost the partition or is shutting down."""
        ...


@runtime_checkable
class OverwritingShard(Protocol):
    """A shard that need not load the overwritten values of one record type (see `overwritten.py`)."""

    overwritten_type: int


class ShardSettings(NamedTuple):
    """A coordinator's topic and its read and write settings. The defaults are Kafka's for `__consumer_offsets`."""

    topic: str
    record_types: RecordTypes
    """The record types to decode. Records of other types are skipped."""
    compression: int = 0
    """The compression codec id."""
    load_buffer_size_bytes: int = 5242880
    commit_timeout_ms: float = 5000
    cleanup_interval_ms: float = 600000
