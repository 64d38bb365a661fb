"""The transaction coordinator of one broker, which runs each request as a command on the transactional id's shard.

A broker coordinates the transactional ids whose `__transaction_state` partition it leads.
"""

from __future__ import annotations

import logging
from collections.abc import Callable, Iterator, Mapping
from functools import partial
from typing import TYPE_CHECKING, Final, TypeAlias, TypeVar

from klamm.coordinators.runtime.coordinator_runtime import CoordinatorRuntime
from klamm.coordinators.runtime.shard import ShardSettings
from klamm.coordinators.transactions import TRANSACTION_STATE_TOPIC
from klamm.coordinators.transactions.markers import (
    RETRY_MS,
    EndingTransaction,
    LocalLeader,
    MarkerChannel,
    TransactionMarkers,
)
from klamm.coordinators.transactions.transaction import (
    EPOCH_BUMP_SINCE,
    TRANSACTION_RECORD_TYPES,
    InitializedProducer,
    ProducerEpoch,
)
from klamm.coordinators.transactions.transaction_listing import (
    DescribedTransaction,
    ListedTransaction,
    described,
    described_error,
    listed,
    transaction_filter,
)
from klamm.coordinators.transactions.transaction_settings import TransactionSettings
from klamm.coordinators.transactions.transaction_shard import NO_TIMEOUT_MS, ShardDependencies, TransactionShard
from klamm.kproto import errors
from klamm.kproto.errors import KafkaError
from klamm.kproto.messages.list_transactions import ListTransactionsRequest, ListTransactionsResponse
from klamm.kproto.request import TopicPartition
from klamm.metadata.features import TRANSACTION_VERSION
from klamm.runtime.clock import Timer
from klamm.runtime.reply import Reply, mapped
from klamm.runtime.steps import Lane, Work, in_parts
from klamm.system.descriptors import importing
from klamm.tuples import NamedTuple

if TYPE_CHECKING:
    from klamm.coordinators.runtime.coordinator_log import CoordinatorPartition
    from klamm.coordinators.runtime.coordinator_record import Entry
    from klamm.log.state_machine import Decision
    from klamm.metadata.image.image import MetadataDelta, MetadataImage
    from klamm.runtime.runtime import Runtime

R = TypeVar("R")

log = logging.getLogger(__name__)

COMMIT_TIMEOUT_MS: Final = 30000.0
IDS_PER_STEP: Final = 50
MARKER_WAIT_MS: Final = 10.0
"""The longest time that a request for a new transaction waits for the previous transaction's markers to be written.

After this time, the request fails with CONCURRENT_TRANSACTIONS. Waiting is faster than failing at once, because writing
the markers usually takes less than this time, whereas a client retry takes 20 ms or more.
"""

Codes: TypeAlias = Mapping[TopicPartition, int]
"""An error code for each partition."""


class CoordinatorDependencies(NamedTuple):
    """What the coordinator needs from its broker."""

    partition_count: Callable[[], int]
    """Returns the partition count of `__transaction_state`. See `CoordinatorRuntime`."""
    image: Callable[[], MetadataImage]
    new_producer_id: Callable[[], int]
    """Allocates a producer id. Raises KafkaError while none is available."""
    open_channel: Callable[[int], MarkerChannel]
    """Opens a connection to a broker."""
    local: LocalLeader | None = None
    """Writes markers to this broker's own partitions. If it is None, they are sent like all others."""


class TransactionCoordinator:
    """Serves the requests for all transactional ids that this broker coordinates."""

    def __init__(self, settings: TransactionSettings, runtime: Runtime, deps: CoordinatorDependencies) -> None:
        self._settings, self._image = settings, deps.image
        self._clock, self._kafka_clock = runtime.clock, runtime.kafka_clock
        self._markers = TransactionMarkers(runtime, deps.image, deps.open_channel, deps.local, self._complete)
        self.is_paused = False
        """Whether new transactions are kept from starting.

        klamm's control API sets this flag while it waits for the open transactions to end.
        """
        shard_dependencies = ShardDependencies(
            settings,
            self._kafka_clock,
            deps.new_producer_id,
            self._transaction_version,
            self._markers,
            lambda: self.is_paused,
        )
        self.runtime: CoordinatorRuntime[TransactionShard] = CoordinatorRuntime(
            ShardSettings(
                TRANSACTION_STATE_TOPIC,
                TRANSACTION_RECORD_TYPES,
                load_buffer_size_bytes=settings.load_buffer_size_bytes,
                commit_timeout_ms=COMMIT_TIMEOUT_MS,
                cleanup_interval_ms=settings.expiration_check_interval_ms,
            ),
            lambda _, partition: TransactionShard(shard_dependencies, partition),
            runtime,
            deps.partition_count,
            deps.image,
        )
        self._lane = Lane(runtime.steps)
        self._timer: Timer | None = None

    def on_leadership(self, index: int, partition: CoordinatorPartition) -> None:
        """Start loading a `__transaction_state` partition that this broker now leads.

        Until the partition is loaded, requests for its transactional ids fail with COORDINATOR_LOAD_IN_PROGRESS.
        """
        self.runtime.on_leadership(index, partition)
        if self._timer is None:
            self._timer = self._kafka_clock.call_later(self._settings.timeout_check_interval_ms, self._check_timeouts)

    def on_resigned(self, index: int) -> None:
        """Unload a partition that this broker no longer leads.

        Requests for its transactional ids then fail with NOT_COORDINATOR.
        """
        self.runtime.on_resigned(index)

    def on_image(self, delta: MetadataDelta, image: MetadataImage) -> None:
        """Pass a metadata change on to the shards."""
        self.runtime.on_image(delta, image)

    def close(self) -> None:
        """Unload all shards when the broker shuts down. The next coordinator completes unfinished transactions."""
        self.runtime.close()
        self._markers.close()
        self._lane.close()
        if self._timer is not None:
            self._timer.cancel()

    def partition_for(self, transactional_id: str) -> int:
        """Return the `__transaction_state` partition that stores the id."""
        return self.runtime.partition_for(transactional_id)

    # Producers

    def init_producer(
        self,
        transactional_id: str,
        timeout_ms: int,
        known: ProducerEpoch | None,
        has_two_phase_commit: bool = False,
        keeps_prepared: bool = False,
    ) -> InitializedProducer | Reply[InitializedProducer]:
        """Serve InitProducerId. `known` is the producer's previous id and epoch, if the request has them."""
        if not transactional_id:
            return InitializedProducer(errors.INVALID_REQUEST)
        if has_two_phase_commit and not self._settings.has_two_phase_commit:
            return InitializedProducer(errors.TRANSACTIONAL_ID_AUTHORIZATION_FAILED)
        if keeps_prepared:
            return InitializedProducer(errors.UNSUPPORTED_VERSION)  # as in Kafka 4.4
        if has_two_phase_commit:
            timeout_ms = NO_TIMEOUT_MS
        elif not 0 < timeout_ms <= self._settings.max_timeout_ms:
            return InitializedProducer(errors.INVALID_TRANSACTION_TIMEOUT)
        return self.runtime.execute(
            transactional_id,
            lambda shard: shard.init_producer(transactional_id, timeout_ms, known).map(_initialized),
            InitializedProducer,
        )

    def add_partitions(
        self, transactional_id: str, producer: ProducerEpoch, partitions: frozenset[TopicPartition], client_version: int
    ) -> Codes | Reply[Codes]:
        """Serve AddPartitionsToTxn and AddOffsetsToTxn. Either all partitions are added or none."""
        if not transactional_id:
            return dict.fromkeys(partitions, errors.INVALID_REQUEST)

        def add() -> int | Reply[int]:
            return self.runtime.execute(
                transactional_id,
                lambda shard: shard.add_partitions(transactional_id, producer, partitions, client_version),
                _same,
            )

        return mapped(self._when_ended(transactional_id, add), partial(_codes, partitions))

    def verify_partitions(
        self, transactional_id: str, producer: ProducerEpoch, partitions: frozenset[TopicPartition]
    ) -> Codes | Reply[Codes]:
        """Serve a verify-only AddPartitionsToTxn: check that the partitions are in the producer's open transaction."""
        if not transactional_id:
            return dict.fromkeys(partitions, errors.INVALID_REQUEST)

        def codes(missing: frozenset[TopicPartition]) -> Codes:
            return {p: errors.TRANSACTION_ABORTABLE if p in missing else errors.NONE for p in partitions}

        return self.runtime.execute(
            transactional_id,
            lambda shard: shard.missing_partitions(transactional_id, producer, partitions).map(codes),
            partial(_codes, partitions),
        )

    def confirms_now(
        self, transactional_id: str, producer: tuple[int, int], partitions: frozenset[TopicPartition], adds: bool
    ) -> bool:
        """Add or verify partitions that this broker leads. Return whether that has succeeded without any waiting.

        If not, the caller sends AddPartitionsToTxn, which reports the error or waits. Adding twice has no effect.
        """
        if adds:
            known = ProducerEpoch(*producer)
            code = self.runtime.execute(
                transactional_id,
                lambda shard: shard.add_partitions(transactional_id, known, partitions, EPOCH_BUMP_SINCE),
                _same,
            )
            return code == errors.NONE
        try:
            return self.runtime.shard(transactional_id).has_committed(transactional_id, producer, partitions)
        except KafkaError:
            return False

    def end(
        self, transactional_id: str, producer: ProducerEpoch, is_commit: bool, client_version: int
    ) -> InitializedProducer | Reply[InitializedProducer]:
        """Serve EndTxn. The result has the producer id and epoch for the next transaction."""
        if not transactional_id:
            return InitializedProducer(errors.INVALID_REQUEST)
        return self.runtime.execute(
            transactional_id,
            lambda shard: shard.end(transactional_id, producer, is_commit, client_version).map(_initialized),
            InitializedProducer,
        )

    # Administration

    @property
    def may_have_unwritten_markers(self) -> bool:
        """Whether a transaction is ending, or a shard that may have such a transaction is still loading."""
        return not self.runtime.can_list or any(shard.has_ending for shard in self.runtime.shards)

    def describe(self, transactional_id: str) -> DescribedTransaction:
        """Serve DescribeTransactions for one id."""
        if not transactional_id:
            return described_error(transactional_id, errors.INVALID_REQUEST)
        return self.runtime.read(
            transactional_id,
            lambda shard: described(transactional_id, shard.committed(transactional_id)),
            partial(described_error, transactional_id),
        )

    def list_transactions(self, request: ListTransactionsRequest) -> Work[ListTransactionsResponse]:
        """Serve ListTransactions from all partitions that this broker leads. Raises KafkaError for an invalid regex."""
        with importing():
            from klamm.patterns.automaton import compile_pattern  # large, and seldom needed

        if self.runtime.is_closed:
            return _not_listed(errors.COORDINATOR_NOT_AVAILABLE)
        if not self.runtime.can_list:
            return _not_listed(errors.COORDINATOR_LOAD_IN_PROGRESS)
        matches, unknown_states = transaction_filter(request, self._kafka_clock.age_ms)
        text = request.transactional_id_pattern
        pattern = (yield from compile_pattern(text)) if text else None
        results: list[ListedTransaction] = []
        for shard in self.runtime.shards:
            for ids in in_parts(shard.committed_ids(), IDS_PER_STEP):
                for transactional_id in ids:
                    transaction = shard.committed(transactional_id)
                    if transaction is None or not matches(transaction):
                        continue
                    if pattern is None or (yield from pattern.matches(transactional_id)):
                        results.append(listed(transactional_id, transaction))
                if len(ids) == IDS_PER_STEP:
                    yield
        return ListTransactionsResponse(
            error_code=errors.NONE, unknown_state_filters=unknown_states, transaction_states=results
        )

    def _when_ended(self, transactional_id: str, ask: Callable[[], R | Reply[R]]) -> R | Reply[R]:
        """Call `ask()` and return its result.

        If the previous transaction of `transactional_id` is still ending, first wait until it is complete, but at most
        for `MARKER_WAIT_MS`.
        """
        try:
            ending = self.runtime.shard(transactional_id).ending(transactional_id)
        except KafkaError:
            ending = None
        if ending is None:
            return ask()
        reply: Reply[R] = Reply()
        waiting: Reply[None] = Reply()

        def go_on(_: object) -> None:
            timer.cancel()
            response = ask()
            if isinstance(response, Reply):
                response.then(reply.resolve)
            else:
                reply.resolve(response)

        timer = self._clock.call_later(MARKER_WAIT_MS, lambda: waiting.resolve(None))
        waiting.then(go_on)
        ending.ended.then(lambda _: waiting.resolve(None))
        return reply

    # Background work

    def _transaction_version(self) -> int:
        return self._image().features.get(TRANSACTION_VERSION, 0)

    def _complete(self, ending: EndingTransaction) -> None:
        """Record a transaction as complete once all its markers are written, retrying if the append fails."""
        if ending.is_cancelled or self.runtime.is_closed:
            return
        try:
            self.runtime.run(ending.transactional_id, lambda shard: shard.complete(ending))
        except KafkaError as error:
            log.warning("cannot complete the transaction of %s, retrying: %s", ending.transactional_id, error)
            self._clock.call_later(RETRY_MS, lambda: self._complete(ending))
        else:
            ending.ended.resolve(None)

    def check_timeouts_now(self) -> Reply[None]:
        """Abort timed-out transactions now. The reply resolves when all the aborts have started."""
        self._lane.do(self._abort_timed_out())
        return self._lane.drained()

    def _check_timeouts(self) -> None:
        self._lane.do(self._abort_timed_out())
        self._timer = self._kafka_clock.call_later(self._settings.timeout_check_interval_ms, self._check_timeouts)

    def _abort_timed_out(self) -> Iterator[None]:
        for shard in self.runtime.shards:
            for transactional_id in shard.timed_out():
                try:
                    self.runtime.run(transactional_id, partial(_abort, transactional_id))
                except KafkaError as error:
                    log.warning("cannot abort the transaction of %s: %s", transactional_id, error)
                yield


def _initialized(producer: ProducerEpoch | None) -> InitializedProducer:
    if producer is None:
        return InitializedProducer(errors.CONCURRENT_TRANSACTIONS)
    return InitializedProducer(errors.NONE, producer)


def _not_listed(code: int) -> ListTransactionsResponse:
    return ListTransactionsResponse(error_code=code, unknown_state_filters=[], transaction_states=[])


def _codes(partitions: frozenset[TopicPartition], code: int) -> Codes:
    return dict.fromkeys(partitions, code)


def _same(code: int) -> int:
    return code


def _abort(transactional_id: str, shard: TransactionShard) -> Decision[None, Entry]:
    return shard.abort_timed_out(transactional_id)
