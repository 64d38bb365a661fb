"""Builds the metadata image from committed batches on every node, and notifies the publishers in log order.

A publisher is a callback that receives each metadata change. On the active controller, the loader is given the images
that the controller has already built. On other nodes, it reads the batches from the log. The records of a metadata
transaction take effect when the transaction ends.
"""

from __future__ import annotations

import logging
from collections.abc import Callable
from typing import TYPE_CHECKING

from klamm.kproto.errors import ProtocolError
from klamm.metadata import features
from klamm.metadata.image.image import EMPTY, MetadataDelta, MetadataImage
from klamm.metadata.log_replay import LogReplay, log_batches
from klamm.system.descriptors import importing

if TYPE_CHECKING:
    from klamm.log.partition.partition_log import PartitionLog
    from klamm.metadata.raft.log_index import OffsetAndEpoch
    from klamm.metadata.snapshot_file import Snapshot

_logger = logging.getLogger(__name__)

Publisher = Callable[[MetadataDelta, MetadataImage], None]


class MetadataLoader:
    """Holds the committed metadata in `image`, which is replaced on every change and never modified."""

    def __init__(self) -> None:
        self.image = EMPTY
        self._publishers: list[Publisher] = []
        self._replay = LogReplay()

    def add_publisher(self, publisher: Publisher) -> None:
        """Call `publisher(delta, image)` for every change."""
        self._publishers.append(publisher)

    @property
    def is_transaction_open(self) -> bool:
        """Whether the part of the log that was read ends within a transaction."""
        return self._replay.is_transaction_open

    def start(self, replay: LogReplay) -> None:
        """Load the replayed log. Raises ProtocolError for an unsupported metadata.version."""
        delta = replay.delta
        self._replay, self.image = replay, _readable(replay.build())
        self._publish(delta)

    def read(self, log: PartitionLog, high_watermark: int) -> None:
        """Read the newly committed batches. Raises ProtocolError for an unknown record or metadata.version."""
        replay = self._replay
        if high_watermark <= replay.offset + 1:
            return
        for batch in log_batches(log, replay.offset + 1):
            if batch.next_offset > high_watermark:
                break
            replay.add_batch(batch)
        delta = replay.delta
        self.image = _readable(replay.build())
        self._publish(delta)

    def load_committed(self, delta: MetadataDelta, image: MetadataImage) -> None:
        """Load an image that the active controller on this node has built, and that is committed now."""
        self.image = image
        self._replay = LogReplay(image)
        self._publish(delta)

    def load_snapshot(self, snapshot_id: OffsetAndEpoch, snapshot: Snapshot) -> None:
        """Load a snapshot that has replaced the log. Raises ProtocolError."""
        with importing():
            from klamm.metadata.image.difference import difference

        replay = LogReplay()
        replay.load_snapshot(snapshot_id, snapshot)
        delta = difference(self.image, replay.build())
        self.image = _readable(delta.build(replay.offset, replay.epoch))
        self._replay = LogReplay(self.image)
        self._publish(delta)

    def _publish(self, delta: MetadataDelta) -> None:
        if delta.is_empty:
            return
        for publisher in self._publishers:
            try:
                publisher(delta, self.image)
            except Exception:
                # The batch is committed: the other publishers need it, and this one gets the next batch.
                _logger.exception("a metadata publisher failed at offset %d", self.image.offset)


def _readable(image: MetadataImage) -> MetadataImage:
    """Return `image`, or raise ProtocolError if its metadata.version may have records that klamm does not know."""
    reason = features.reason_not_readable(image.metadata_version) if image.features else None
    if reason is not None:
        raise ProtocolError(reason)
    return image
