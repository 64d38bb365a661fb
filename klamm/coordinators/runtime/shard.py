"""The interface between the runtime and one kind of coordinator."""

from __future__ import annotations

from collections.abc import Callable, Iterable
from typing import TYPE_CHECKING, Any, Protocol, TypeAlias

from klamm.coordinators.runtime.coordinator_record import CoordinatorRecord, Entry, RecordTypes
from klamm.log.state_machine import Decision
from klamm.tuples import NamedTuple

if TYPE_CHECKING:
    from klamm.metadata.image.image import MetadataDelta, MetadataImage

Command: TypeAlias = Callable[[], Decision[Any, Entry]]


class Shard(Protocol):
    """The state of one partition of a coordinator's topic: what Kafka calls a CoordinatorShard.

    Only `apply` changes what is persisted. The commands of a shard are methods that return a `Decision`, with the
    records to append, the response that waits for their commit, and timers.
    """

    def begin_batch(self, base_offset: int, next_offset: int) -> None:
        """The entries that are applied next are a batch with these offsets, just appended or read from the log."""
        ...

    def apply(self, record: Entry) -> None:
        """Apply an entry of the log. Must accept all that a log may contain."""
        ...

    def loaded(self, image: MetadataImage) -> Iterable[Command]:
        """The log has been applied, and the shard is active. Returns commands to run, each in a step of its own.

        They set timers, or continue what an earlier leader has begun, such as transactions without markers.
        """
        ...

    def on_image(self, delta: MetadataDelta, image: MetadataImage) -> Iterable[CoordinatorRecord | None]:
        """The metadata has changed since `loaded`. Returns records to append: see `write_in_portions`."""
        ...

    def clean_up(self) -> Iterable[CoordinatorRecord | None]:
        """Called every `cleanup_interval_ms`. Returns records to append, such as tombstones for expired state."""
        ...

    def unloaded(self, code: int) -> None:
        """This broker no longer leads the partition, or stops. Resolve all pending replies with `code`."""
        ...


class ShardSettings(NamedTuple):
    """The topic of one kind of shard, and how it is read and written. Defaults are Kafka's for groups."""

    topic: str
    record_types: RecordTypes
    """Records of other types are skipped."""
    compression: int = 0
    """The codec's number."""
    load_buffer_size_bytes: int = 5242880
    commit_timeout_ms: float = 5000
    cleanup_interval_ms: float = 600000
