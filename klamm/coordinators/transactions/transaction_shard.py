"""The shard of the transaction coordinator: all transactional ids of one `__transaction_state` partition."""

from __future__ import annotations

import logging
import math
from collections.abc import Callable, Iterable, Iterator, Sequence
from functools import partial
from typing import TYPE_CHECKING, Final, TypeVar

from klamm.coordinators.runtime.coordinator_record import CoordinatorRecord, EndTransaction, Entry
from klamm.coordinators.runtime.uncommitted import Uncommitted
from klamm.coordinators.transactions import transitions
from klamm.coordinators.transactions.markers import EndingTransaction, TransactionMarkers
from klamm.coordinators.transactions.transaction import (
    ProducerEpoch,
    Transaction,
    TransactionState,
    record_of,
    transaction_of,
)
from klamm.coordinators.transactions.transaction_settings import TransactionSettings
from klamm.kproto import errors
from klamm.kproto.errors import KafkaError
from klamm.kproto.formats.transaction_records import TransactionLogKey
from klamm.kproto.request import TopicPartition
from klamm.log.state_machine import Decision
from klamm.runtime.steps import in_parts
from klamm.tuples import NamedTuple

if TYPE_CHECKING:
    from klamm.coordinators.runtime.coordinator_log import CoordinatorPartition
    from klamm.coordinators.runtime.shard import Command
    from klamm.metadata.image.image import MetadataDelta, MetadataImage
    from klamm.runtime.runtime import KafkaClock

log = logging.getLogger(__name__)

R = TypeVar("R")

IDS_PER_STEP: Final = 50
NO_TIMEOUT_MS: Final = 2147483647
"""The transaction timeout of producers that use two-phase commit (KIP-939). Their transactions never time out."""
_EXPIRABLE: Final = (TransactionState.EMPTY, TransactionState.COMPLETE_COMMIT, TransactionState.COMPLETE_ABORT)


class ShardDependencies(NamedTuple):
    """The dependencies that all transaction shards of a broker share."""

    settings: TransactionSettings
    clock: KafkaClock
    new_producer_id: Callable[[], int]
    """Allocates a producer id. Raises KafkaError while none is available."""
    transaction_version: Callable[[], int]
    """Returns the cluster's transaction.version level."""
    markers: TransactionMarkers
    is_paused: Callable[[], bool] = lambda: False
    """Whether new transactions must wait."""


class TransactionShard:
    """The `Shard` implementation for transactions. Its commands raise KafkaError to reject a request."""

    overwritten_type = TransactionLogKey.__schema__.key

    def __init__(self, deps: ShardDependencies, partition: CoordinatorPartition) -> None:
        self._deps, self._partition = deps, partition
        self._uncommitted = Uncommitted(lambda: partition.high_watermark)
        self.transactions: dict[str, Transaction] = {}
        self._open: dict[str, None] = {}
        """The ids with an ongoing transaction, oldest transaction first."""
        self._endings: dict[str, EndingTransaction] = {}

    # -- Shard

    def begin_batch(self, base_offset: int, next_offset: int) -> None:
        self._uncommitted.appended(next_offset)

    def apply(self, record: Entry) -> None:
        if isinstance(record, EndTransaction):
            return
        assert isinstance(record.key, TransactionLogKey)
        transactional_id = record.key.transactional_id
        if self._uncommitted.is_open:
            self._uncommitted.remember(transactional_id, None, self.transactions.get(transactional_id))
        new = transaction_of(record)
        if new is None:
            self.transactions.pop(transactional_id, None)
            self._open.pop(transactional_id, None)
            return
        self.transactions[transactional_id] = new
        if new.state is TransactionState.ONGOING:
            self._open.setdefault(transactional_id)
        else:
            self._open.pop(transactional_id, None)

    def loaded(self, image: MetadataImage) -> Iterator[Command]:
        """Send the markers of transactions that an earlier coordinator has not completed."""
        ending = [transactional_id for transactional_id, t in self.transactions.items() if t.is_ending]
        for ids in in_parts(ending, IDS_PER_STEP):
            yield partial(self._continue, ids)

    def _continue(self, ids: Sequence[str]) -> Decision[None, Entry]:
        def committed(code: int) -> None:
            for transactional_id in ids:
                self._send_markers(transactional_id, self.transactions[transactional_id])

        return Decision(None, settled=committed)

    def on_image(self, delta: MetadataDelta, image: MetadataImage) -> Iterable[CoordinatorRecord | None]:
        return ()

    def clean_up(self) -> Iterator[CoordinatorRecord | None]:
        """Forget transactional ids that have been idle for transactional.id.expiration.ms."""
        age_ms, limit_ms = self._deps.clock.age_ms, self._deps.settings.expiration_ms
        for transactional_id in list(self.transactions):
            transaction = self.transactions.get(transactional_id)
            if transaction is None or transaction.state not in _EXPIRABLE or age_ms(transaction.update_ms) < limit_ms:
                yield None
            else:
                yield CoordinatorRecord(TransactionLogKey(transactional_id=transactional_id), None)

    def unloaded(self, code: int) -> None:
        for ending in self._endings.values():
            ending.is_cancelled = True
            ending.ended.resolve(None)

    # -- readers

    def ending(self, transactional_id: str) -> EndingTransaction | None:
        """Return the id's last transaction if its markers are still being written, otherwise None."""
        ending = self._endings.get(transactional_id)
        return None if ending is None or ending.ended.is_resolved else ending

    @property
    def has_ending(self) -> bool:
        """Whether a transaction has been committed or aborted, but is not complete yet."""
        return bool(self._endings)

    def committed(self, transactional_id: str) -> Transaction | None:
        """Return the committed state of an id, for admin requests."""
        transaction: Transaction | None = self._uncommitted.before(transactional_id).get(
            None, self.transactions.get(transactional_id)
        )
        ending = self._endings.get(transactional_id)
        if transaction is not None and ending is not None and transaction.is_ending:
            return transaction._replace(partitions=frozenset(ending.remaining))
        return transaction

    def has_committed(
        self, transactional_id: str, producer: tuple[int, int], partitions: frozenset[TopicPartition]
    ) -> bool:
        """Return whether the producer's open transaction includes `partitions`, and that state is committed."""
        transaction = self.transactions.get(transactional_id)
        return (
            transaction is not None
            and transaction.state is TransactionState.ONGOING
            and (transaction.producer_id, transaction.producer_epoch) == producer
            and partitions <= transaction.partitions
            and not self._uncommitted.before(transactional_id)
        )

    def committed_ids(self) -> list[str]:
        """Return all ids that may have committed state."""
        return list(dict.fromkeys((*self.transactions, *self._uncommitted.groups())))

    def timed_out(self) -> list[str]:
        """Return the ids whose open transaction has exceeded its timeout."""
        return [transactional_id for transactional_id in self._open if self.left_ms(transactional_id) < 0]

    @property
    def open_ids(self) -> list[str]:
        """The ids with an ongoing transaction."""
        return list(self._open)

    def left_ms(self, transactional_id: str) -> float:
        """Return the time until an open transaction times out.

        If the producer uses two-phase commit, the result is infinite, because an external coordinator decides the
        outcome.
        """
        transaction = self.transactions[transactional_id]
        if transaction.timeout_ms == NO_TIMEOUT_MS:
            return math.inf
        return transaction.timeout_ms - self._deps.clock.age_ms(transaction.start_ms)

    # -- commands

    def init_producer(
        self, transactional_id: str, timeout_ms: int, known: ProducerEpoch | None
    ) -> Decision[ProducerEpoch | None, Entry]:
        """Handle InitProducerId, and return the producer's new id and epoch.

        If the transactional id has an open transaction, that transaction is aborted and the result is None. The
        producer must then retry.
        """
        deps, now_ms = self._deps, self._deps.clock.time_ms()
        old = self.transactions.get(transactional_id)
        if old is None:
            old = Transaction(deps.new_producer_id())
        if old.is_ending:
            raise KafkaError(errors.CONCURRENT_TRANSACTIONS)
        transitions.check_known(old, known)
        if old.state is TransactionState.ONGOING:
            fenced = transitions.fence(old, deps.transaction_version(), now_ms, deps.new_producer_id)
            return self._end(transactional_id, fenced, None)
        new = transitions.begin_producer(old, timeout_ms, known, now_ms, deps.new_producer_id)
        return Decision(ProducerEpoch(new.producer_id, new.producer_epoch), [self._record(transactional_id, new)])

    def add_partitions(
        self, transactional_id: str, producer: ProducerEpoch, partitions: frozenset[TopicPartition], client_version: int
    ) -> Decision[int, Entry]:
        """Add partitions to the producer's transaction, starting one if none is open."""
        now_ms = self._deps.clock.time_ms()
        old = self._get(transactional_id)
        new = transitions.add_partitions(old, producer, partitions, client_version, now_ms)
        if old.state is not TransactionState.ONGOING and self._deps.is_paused():
            raise KafkaError(errors.CONCURRENT_TRANSACTIONS)
        return Decision(errors.NONE, () if new is None else [self._record(transactional_id, new)])

    def missing_partitions(
        self, transactional_id: str, producer: ProducerEpoch, partitions: frozenset[TopicPartition]
    ) -> Decision[frozenset[TopicPartition], Entry]:
        """Return the `partitions` that are not part of the producer's open transaction."""
        transaction = self._get(transactional_id)
        transitions.check_open(transaction, producer)
        return Decision(partitions - transaction.partitions)

    def end(
        self, transactional_id: str, producer: ProducerEpoch, is_commit: bool, client_version: int
    ) -> Decision[ProducerEpoch, Entry]:
        """Commit or abort a transaction. Return the producer id and epoch for the next one."""
        old, deps = self._get(transactional_id), self._deps
        new = transitions.end(old, producer, is_commit, client_version, deps.clock.time_ms(), deps.new_producer_id)
        if new is None:
            return Decision(ProducerEpoch(old.producer_id, old.producer_epoch))
        after = transitions.complete(new, new.update_ms)
        return self._end(transactional_id, new, ProducerEpoch(after.producer_id, after.producer_epoch))

    def abort_timed_out(self, transactional_id: str) -> Decision[None, Entry]:
        """Abort a transaction that `timed_out` has listed, if it is still open and overdue."""
        old = self.transactions.get(transactional_id)
        if old is None or old.state is not TransactionState.ONGOING or self.left_ms(transactional_id) >= 0:
            return Decision(None)
        log.info("aborting the transaction of transactional id %s: open for %d ms", transactional_id, old.timeout_ms)
        return self.abort(transactional_id)

    def abort(self, transactional_id: str) -> Decision[None, Entry]:
        """Abort the open transaction of an id, if it has one, and fence its producer."""
        deps, old = self._deps, self._get(transactional_id)
        if old.state is not TransactionState.ONGOING:
            return Decision(None)
        fenced = transitions.fence(old, deps.transaction_version(), deps.clock.time_ms(), deps.new_producer_id)
        return self._end(transactional_id, fenced, None)

    def replace(self, transactional_id: str, transaction: Transaction) -> Decision[None, Entry]:
        """Overwrite the state of an id. Neither the old nor the new state may have an open transaction."""
        is_same = self.transactions.get(transactional_id) == transaction
        return Decision(None, () if is_same else [self._record(transactional_id, transaction)])

    def complete(self, ending: EndingTransaction) -> Decision[None, Entry]:
        """Record a transaction as complete, now that all its markers are written."""
        transactional_id = ending.transactional_id
        if self._endings.get(transactional_id) is not ending:
            return Decision(None)
        new = transitions.complete(self.transactions[transactional_id], self._deps.clock.time_ms())

        def committed(code: int) -> None:
            if not code and self._endings.get(transactional_id) is ending:
                del self._endings[transactional_id]

        return Decision(None, [self._record(transactional_id, new)], settled=committed)

    # -- helpers

    def _get(self, transactional_id: str) -> Transaction:
        transaction = self.transactions.get(transactional_id)
        if transaction is None:
            raise KafkaError(errors.INVALID_PRODUCER_ID_MAPPING)
        return transaction

    def _record(self, transactional_id: str, transaction: Transaction) -> CoordinatorRecord:
        return record_of(transactional_id, transaction, self._deps.transaction_version())

    def _end(self, transactional_id: str, new: Transaction, response: R) -> Decision[R, Entry]:
        records = [self._record(transactional_id, new)]
        if not new.partitions:
            records.append(self._record(transactional_id, transitions.complete(new, new.update_ms)))
            return Decision(response, records)

        def committed(code: int) -> None:
            if not code:
                self._send_markers(transactional_id, new)

        return Decision(response, records, settled=committed)

    def _send_markers(self, transactional_id: str, transaction: Transaction) -> None:
        ending = EndingTransaction(transactional_id, transaction, self._partition.leader_epoch)
        self._endings[transactional_id] = ending
        self._deps.markers.begin(ending)
