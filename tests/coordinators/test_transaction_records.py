"""The coordinator packs its records directly. They have the same bytes as those of the generated codec."""

from __future__ import annotations

from hypothesis import given
from hypothesis import strategies as st

from klamm.coordinators.runtime.coordinator_record import CoordinatorRecord, decode_record
from klamm.coordinators.transactions.transaction import (
    TRANSACTION_RECORD_TYPES,
    Transaction,
    TransactionState,
    log_value,
    record_of,
    transaction_of,
)

LONGS = st.just(-1) | st.integers(0, (1 << 63) - 1)
TOPICS = st.sampled_from(["t", "ß", "n" * 200])
TRANSACTIONS = st.builds(
    Transaction,
    producer_id=LONGS,
    producer_epoch=st.integers(-1, 32767),
    timeout_ms=st.integers(0, (1 << 31) - 1),
    state=st.sampled_from(TransactionState),
    partitions=st.frozensets(st.tuples(TOPICS, st.integers(0, (1 << 31) - 1)))
    | st.just(frozenset((f"t{number % 150 * (number < 300)}", number) for number in range(500))),
    start_ms=LONGS,
    update_ms=LONGS,
    previous_producer_id=LONGS,
    next_producer_id=LONGS,
    last_producer_epoch=st.integers(-1, 32767),
    client_version=st.integers(0, 2),
)


@given(st.text(max_size=5), TRANSACTIONS, st.integers(0, 2))
def test_a_record_has_the_bytes_of_the_codec_and_the_state_of_a_replay(name, transaction, level) -> None:
    record = record_of(name, transaction, level)
    if not level:  # version 0 lacks these fields
        transaction = transaction._replace(previous_producer_id=-1, next_producer_id=-1, client_version=0)
    expected = CoordinatorRecord(record.key, log_value(transaction), min(level, 1))
    assert record.key.transactional_id == name
    assert record.as_bytes == (expected.encode_key(), expected.encode_value())
    if transaction.state is TransactionState.EMPTY:
        transaction = transaction._replace(partitions=frozenset())
    assert transaction_of(record) == transaction
    replayed = transaction_of(decode_record(TRANSACTION_RECORD_TYPES, *record.as_bytes))
    assert replayed == transaction._replace(last_producer_epoch=-1)
