"""Allocates blocks of producer ids to brokers, which assign the ids without further requests (KIP-730).

Kafka's ids start at 0. A producer keeps its id when its cluster is replaced by an empty one, as at each restart of
`klamm start --memory`. If the new cluster gave that id to a second producer, a partition would take the batches of one
for retries of the other's: it would acknowledge them without storing them, or refuse them as out of order. With
`klamm.replaces.cluster`, the ids therefore start at a random block.
"""

from __future__ import annotations

from collections.abc import Callable

from klamm.kproto.formats.metadata_records import ProducerIdsRecord
from klamm.kproto.schema import Message
from klamm.log.state_machine import Decision
from klamm.metadata.controller.brokers import BrokerControl
from klamm.metadata.image.image import MetadataImage
from klamm.runtime.entropy import Entropy
from klamm.tuples import NamedTuple

BLOCK_SIZE = 1000
_FIRST_BLOCKS = 1_000_000
"""The number of blocks from which the first is drawn. The ids still fit in 32 bits, as a new Kafka cluster's do."""


class ProducerIdBlock(NamedTuple):
    """The ids from `first` to `first + size - 1`."""

    first: int
    size: int


class ProducerIdControl:
    def __init__(
        self, state: Callable[[], MetadataImage], brokers: BrokerControl, entropy: Entropy, *, starts_at_random: bool
    ) -> None:
        self._state = state
        self._brokers = brokers
        self._entropy = entropy
        self._starts_at_random = starts_at_random

    def allocate(self, broker_id: int, broker_epoch: int) -> Decision[ProducerIdBlock, Message]:
        """Allocate the next block. Raises KafkaError for an unknown broker or a stale epoch."""
        self._brokers.current_broker(broker_id, broker_epoch)
        first = self._state().next_producer_id
        if first == 0 and self._starts_at_random:
            # Never block 0, which a producer may have from a cluster without this setting.
            first = (1 + self._entropy.randrange(_FIRST_BLOCKS)) * BLOCK_SIZE
        record = ProducerIdsRecord(broker_id=broker_id, broker_epoch=broker_epoch, next_producer_id=first + BLOCK_SIZE)
        return Decision(ProducerIdBlock(first, BLOCK_SIZE), [record])
