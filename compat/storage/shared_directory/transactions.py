"""Transactional producers that outlive a broker: a transaction begins on one broker and ends on the other."""

from __future__ import annotations

import time
from typing import Any, Final

from compat.harness.connection import OF_GROUP, OF_TRANSACTION, TIMEOUT_S, Connection, Produced
from compat.harness.waiting import wait_until
from compat.kit.differential.run import batch
from compat.storage.librdkafka import values
from compat.storage.shared_directory.commits import committed
from klamm.kproto import errors
from klamm.kproto.messages.add_offsets_to_txn import AddOffsetsToTxnRequest
from klamm.kproto.messages.add_partitions_to_txn import AddPartitionsToTxnRequest
from klamm.kproto.messages.describe_transactions import DescribeTransactionsRequest
from klamm.kproto.messages.end_txn import EndTxnRequest
from klamm.kproto.messages.init_producer_id import InitProducerIdRequest
from klamm.kproto.messages.txn_offset_commit import TxnOffsetCommitRequest

EXPIRING: Final = "expiring"
"""The topic of a transaction that ends by its timeout, at any time after a start."""
_RETRIED = ("NOT_ENOUGH_REPLICAS", "CONCURRENT_TRANSACTIONS", "NOT_LEADER_OR_FOLLOWER")
"""Kafka returns them for a first batch while the coordinator is busy."""


class Producer:
    """A transactional producer. For a new one (KIP-890) partitions join implicitly, and each end raises the epoch."""

    def __init__(self, name: str, topic: str, *, is_new: bool, timeout_ms: int = 900_000) -> None:
        self.name = name
        self.group = f"group of {name}"
        self._topic = topic
        self._is_new = is_new
        self._timeout_ms = timeout_ms
        self._id, self._epoch = -1, -1
        self._sequence = 0

    def begin(self, connection: Connection) -> None:
        response = self._ask(
            connection, InitProducerIdRequest, 4, transactional_id=self.name, transaction_timeout_ms=self._timeout_ms
        )
        assert response.error_code == errors.NONE
        self._id, self._epoch = response.producer_id, response.producer_epoch

    def write(self, connection: Connection, *values: bytes, timestamp: int | None = None) -> None:
        """Append a batch to partition 0, in the open transaction or a new one. `timestamp`: None for the present."""
        if not self._is_new:
            topics = [{"name": self._topic, "partitions": [0]}]
            response = self._ask(
                connection, AddPartitionsToTxnRequest, 3, v3_and_below_topics=topics,
                **{f"v3_and_below_{name}": value for name, value in self._identity.items()},
            )  # fmt: skip
            assert response.results_by_topic_v3_and_below[0].results_by_partition[0].partition_error_code == errors.NONE
        data = batch(
            *values, timestamp=timestamp or int(time.time() * 1000), producer_id=self._id, producer_epoch=self._epoch,
            base_sequence=self._sequence, transactional=True,
        )  # fmt: skip
        produced = wait_until(
            lambda: _taken(connection.produce(self._topic, data, version=12 if self._is_new else 11,
                                          transactional_id=self.name)),
            "a batch in a transaction",
            timeout_s=TIMEOUT_S,
        )  # fmt: skip
        assert produced.error == "NONE", produced
        self._sequence += len(values)

    def commit_offset(self, connection: Connection, offset: int) -> None:
        """Add an offset of the group to the transaction."""
        if not self._is_new:
            joined = self._ask(connection, AddOffsetsToTxnRequest, 3, group_id=self.group, **self._identity)
            assert joined.error_code == errors.NONE
        row = {"partition_index": 0, "committed_offset": offset, "committed_metadata": ""}
        response = connection.coordinated(
            OF_GROUP, self.group, TxnOffsetCommitRequest, 5 if self._is_new else 3, group_id=self.group,
            topics=[{"name": self._topic, "partitions": [row]}], **self._identity,
        )  # fmt: skip
        assert response.topics[0].partitions[0].error_code == errors.NONE, response

    def end(self, connection: Connection, commit: bool) -> int:
        """End the transaction and wait for its markers. Returns the error."""
        version = 5 if self._is_new else 4
        response = self._ask(connection, EndTxnRequest, version, committed=commit, **self._identity)
        if response.error_code == errors.NONE:
            if self._is_new:
                self._id, self._epoch, self._sequence = response.producer_id, response.producer_epoch, 0
            self.wait_for(connection, "CompleteCommit" if commit else "CompleteAbort")
        return int(response.error_code)

    def wait_for(self, connection: Connection, state: str) -> None:
        wait_until(
            lambda: self.described(connection).transaction_state == state,
            f"{self.name} is not {state}",
            timeout_s=TIMEOUT_S,
        )

    def described(self, connection: Connection) -> Any:
        """The transaction, with its topics in a fixed order."""
        response = self._ask(connection, DescribeTransactionsRequest, 0, transactional_ids=[self.name])
        (state,) = response.transaction_states
        state.topics.sort(key=lambda topic: topic.topic)
        return state

    @property
    def _identity(self) -> dict[str, Any]:
        return {"transactional_id": self.name, "producer_id": self._id, "producer_epoch": self._epoch}

    def _ask(self, connection: Connection, cls: Any, version: int, **values: Any) -> Any:
        return connection.coordinated(OF_TRANSACTION, self.name, cls, version, **values)


class Transactions:
    """Producers whose transactions are open when a broker ends. The next one commits or aborts them."""

    def __init__(self, topic: str) -> None:
        self._topic = topic
        self._producers = [
            (Producer(f"{age}, {'commits' if commit else 'aborts'}", topic, is_new=age == "new"), commit)
            for age in ("old", "new")
            for commit in (True, False)
        ]
        self._expiring = Producer(EXPIRING, EXPIRING, is_new=True, timeout_ms=1000)
        self._written: list[tuple[bytes, bool]] = []
        """Each value in the topic, and whether its transaction is committed at the end."""
        self._before: list[Any] = []
        self._lives = 0

    def begin(self, connection: Connection) -> None:
        for producer, _ in self._producers:
            producer.begin(connection)
        self._expiring.begin(connection)
        self._expiring.write(connection, b"lost")

    def advance(self, connection: Connection) -> None:
        """End the transactions that the last broker has left open, and begin others."""
        if self._lives:
            self._end_all(connection)
        self._lives += 1
        for producer, commit in self._producers:
            self._write(connection, producer, commit)
        self._before = [producer.described(connection) for producer, _ in self._producers]

    def _end_all(self, connection: Connection) -> None:
        assert [producer.described(connection) for producer, _ in self._producers] == self._before
        for producer, commit in self._producers:
            before = committed(connection, producer.group, self._topic)
            self._write(connection, producer, commit)
            assert producer.end(connection, commit) == errors.NONE
            after = committed(connection, producer.group, self._topic)
            assert after == (len(self._written) if commit else before)
        expected = [value for value, is_committed in self._written if is_committed]
        assert values(connection.bootstrap, self._topic, "read_committed") == expected
        assert values(connection.bootstrap, self._topic, "read_uncommitted") == [value for value, _ in self._written]
        self._expiring.wait_for(connection, "CompleteAbort")
        assert values(connection.bootstrap, EXPIRING, "read_committed") == []
        assert self._expiring.end(connection, commit=True) == errors.INVALID_TXN_STATE

    def _write(self, connection: Connection, producer: Producer, commit: bool) -> None:
        for _ in range(2):
            value = b"%s, record %d" % (producer.name.encode(), len(self._written))
            producer.write(connection, value)
            self._written.append((value, commit))
        producer.commit_offset(connection, len(self._written))


def _taken(produced: Produced) -> Produced | None:
    return None if produced.error in _RETRIED else produced
