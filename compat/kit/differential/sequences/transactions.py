"""Generates random transactions with records and offset commits. The producers fence each other and repeat requests."""

from __future__ import annotations

from collections import Counter
from functools import partial
from threading import Lock
from typing import Any, Final

from compat.harness.waiting import wait_until
from compat.kit.differential.sequences.logs import LogSequence
from compat.kit.differential.sequences.sequence import Move, Undecided
from compat.kit.differential.sequences.sides import LONG_MS, Side
from klamm.kproto import errors
from klamm.proxy.normalize import Json

_VERIFYING: Final = Lock()
"""A lock that lets only one sequence at a time send transactional writes.

Kafka verifies concurrent writes in one batch, and the first request's version then decides the error codes of all.
"""


class Producer:
    """A transactional producer.

    With `is_modern`, it uses transaction version 2 (KIP-890), in which every transaction has its own epoch. `errs` is
    the probability that it sends a wrong epoch or misses a new one.
    """

    def __init__(
        self, sequence: LogSequence, name: str, transactional_id: str, *, is_modern: bool, errs: float = 0.1
    ) -> None:
        self.sequence, self.name, self.transactional_id, self.is_modern = sequence, name, transactional_id, is_modern
        self.id: str | None = None
        self.epoch, self._error, self._errs = 0, 0, errs
        self._sequences = Counter[int]()

    def err(self) -> None:
        """Decide at random whether the producer's next requests use a wrong epoch.

        The choice applies to all requests until the next call, because klamm verifies pipelined batches together.
        """
        self._error = self.sequence.pick({-1: 2, 1: 1}) if self.sequence.chance(self._errs) else 0

    def _identity(self) -> dict[str, Any]:
        epoch = self.epoch + self._error
        return {"transactional_id": self.transactional_id, "producer_id": self.id, "producer_epoch": max(epoch, 0)}

    def _follow(self, response: Json) -> None:
        """Adopt the producer id and epoch from an InitProducerId or EndTxn response.

        Sometimes the response is ignored instead, to simulate that it was lost.
        """
        if not response["error_code"] and "producer_epoch" in response and not self.sequence.chance(self._errs):
            self.id, self.epoch = response["producer_id"], response["producer_epoch"]
            self._sequences.clear()

    def init(self) -> None:
        known = self._identity() if self.id and self.sequence.chance(0.4) else {}
        values = {"transactional_id": self.transactional_id, "transaction_timeout_ms": LONG_MS, **known}

        def initialized(side: Side) -> Json:
            """Send InitProducerId. Return False while the server is still aborting an open transaction."""
            response = side[self.name].call("InitProducerId", 5, **values)
            return response["error_code"] != errors.CONCURRENT_TRANSACTIONS and response

        def patiently(side: Side) -> Json:
            return wait_until(partial(initialized, side), pause_s=0.002)

        self._follow(self.sequence.both(f"{self.name}: InitProducerId {values}", patiently))

    def write(self, partition: int, keys: list[str]) -> None:
        sequence = self.sequence
        if not self.is_modern and sequence.chance(0.9):
            topics = [
                {
                    "name": sequence.topic,
                    "partitions": sequence.mostly([partition], sorted({0, 1, partition}), [partition, 9]),
                }
            ]
            values = {f"v3_and_below_{name}": value for name, value in {**self._identity(), "topics": topics}.items()}
            sequence.send(self.name, "AddPartitionsToTxn", 3, **values)
        first = self._sequences[partition]
        self._sequences[partition] += len(keys)

        def written(response: Json) -> None:
            if response["responses"][0]["partition_responses"][0]["error_code"]:
                self._sequences[partition] = min(first, self._sequences[partition])

        fields = {**self._identity(), "transactional": True, "base_sequence": sequence.mostly(first, first, first + 1)}
        for _ in range(sequence.mostly(1, 2)):
            sequence.produce(self.name, partition, keys, written, 12 if self.is_modern else 11, **fields)

    def commit_offset(self, member_id: str = "", epoch: int = -1) -> None:
        sequence = self.sequence
        if not self.is_modern and sequence.chance(0.9):
            sequence.send(self.name, "AddOffsetsToTxn", 3, **self._identity(), group_id=sequence.name)
        rows = [{"partition_index": sequence.partition(), "committed_offset": sequence.random.randrange(100)}]
        sequence.send(
            self.name,
            "TxnOffsetCommit",
            sequence.pick({5: 1, 6: 1}) if self.is_modern else sequence.pick({3: 1, 4: 1}),
            **self._identity(),
            group_id=sequence.name,
            member_id=member_id,
            generation_id_or_member_epoch=epoch,
            topics=[{"name": sequence.topic, "topic_id": sequence.topic, "partitions": rows}],
        )

    def end(self, *, commit: bool) -> None:
        version = 5 if self.is_modern else 3
        self.sequence.send(self.name, "EndTxn", version, self._follow, **self._identity(), committed=commit)


def states(side: Side, transactional_ids: list[str]) -> Json:
    """Describe the transactions, after waiting until the markers of all ended ones are written."""

    def complete() -> Json:
        rows = side.call("DescribeTransactions", 0, transactional_ids=transactional_ids)["transaction_states"]
        return not any(row["transaction_state"].startswith("Prepare") for row in rows) and rows

    return wait_until(complete, pause_s=0.002)


class TransactionSequence(LogSequence):
    """Sends random transactional requests from three producers, two of which share a transactional id.

    The transactions also commit offsets for a consumer group. Depending on the seed, that group is empty or has one
    member.
    """

    def begin(self) -> None:
        self.create_log(2)
        self._ids = [f"{self.name}-1", f"{self.name}-2"]
        self._producers = {
            Producer(self, name, self._ids[index], is_modern=self.chance(0.5)): weight
            for name, index, weight in (("a", 0, 5), ("b", 1, 5), ("c", 1, 1))
        }
        self._states: list[Json] = []
        self._member_epoch = -1
        self._has_deleted = False
        if self.chance(0.5):
            self._join_group()

    def _join_group(self) -> None:
        values = {"rebalance_timeout_ms": LONG_MS, "subscribed_topic_names": [self.topic], "topic_partitions": []}
        response = self.ask("ConsumerGroupHeartbeat", 1, group_id=self.name, member_id="m", member_epoch=0, **values)
        self._member_epoch = response["member_epoch"]

    def move(self) -> None:
        partition = self.partition()
        is_open = any(row["transaction_state"] == "Ongoing" for row in self._states)
        moves: dict[Move, float] = {
            self._act: 30,
            partial(self._read, partition): 3,
            partial(self._wait_for_records, partition): 1,
            partial(self.compact, partition): 0 if is_open else 3,
            partial(self._delete_records, partition): 0.5,
            partial(self.add_partitions, self.topic): 0.5,
            self._commit_plainly: 1,
            self._join_group: 0.5,
        }
        self.pick(moves)()

    def _act(self) -> None:
        producer = self.pick(self._producers)
        producer.err()
        if producer.id is None or self.chance(0.1):
            producer.init()
        else:
            with _VERIFYING:
                self._burst(producer)
                self.settle()

    def _burst(self, producer: Producer) -> None:
        for _ in self.burst():
            match self.pick({"write": 5, "offset": 2, "end": 3}):
                case "write":
                    producer.write(self.partition(), self.keys())
                case "offset" if self._member_epoch > 0 and self.chance(0.7):
                    producer.commit_offset(self.mostly("m", "n"), self._member_epoch + self.mostly(0, -1, 1))
                case "offset":
                    producer.commit_offset()
                case _:
                    producer.end(commit=self.chance(0.6))
                    return  # the next response would depend on how quickly the markers are written

    def _commit_plainly(self) -> None:
        rows = [{"partition_index": self.partition(), "committed_offset": self.random.randrange(100)}]
        member = {
            "member_id": "m" if self._member_epoch > 0 else "",
            "generation_id_or_member_epoch": self._member_epoch,
        }
        self.ask("OffsetCommit", 9, group_id=self.name, topics=[{"name": self.topic, "partitions": rows}], **member)

    def _delete_records(self, partition: int) -> None:
        self._has_deleted = True
        offsets = self.offsets(partition)
        self.delete_records(partition, self.random.randint(offsets.start, offsets.stop))

    def _read(self, partition: int) -> None:
        start = self.offsets(partition).start
        self.both(f"read_committed of partition {partition}", lambda side: self.read(side, partition, start, 1))

    def _wait_for_records(self, partition: int) -> None:
        """Pipeline a ListOffsets behind a blocked Fetch, and then produce records to unblock the fetch.

        The ListOffsets response must include those records.
        """
        self.send("reader", "Fetch", 12, **self.fetching(partition, self.offsets(partition).stop, wait_ms=LONG_MS))
        self.send("reader", "ListOffsets", 7, **self.listing(partition))
        self.await_groups()
        self.produce("admin", partition, self.keys())

    def compare(self, step: str, left: Json, right: Json) -> Json:
        may_have_forgotten = self.has_restarted and self._has_deleted
        if may_have_forgotten and step.startswith("DescribeProducers") and _producers(left) > _producers(right):
            raise Undecided("Kafka forgets more producers of deleted records in a restart")
        return super().compare(step, left, right)

    def inspect(self) -> None:
        self._states = self.both("DescribeTransactions", lambda side: states(side, self._ids))
        partitions = list(range(self.topics[self.topic]))
        self.ask("DescribeProducers", 0, topics=[{"name": self.topic, "partition_indexes": partitions}])
        group = {"group_id": self.name, "topics": [{"name": self.topic, "partition_indexes": partitions}]}
        self.ask("OffsetFetch", 9, groups=[group], require_stable=self.chance(0.7))

    def end(self) -> None:
        for partition in range(self.topics[self.topic]):
            self._read(partition)


def _producers(response: Json) -> set[tuple[int, str]]:
    """Return (partition, producer) for each producer in a DescribeProducers response."""
    rows = response["topics"][0]["partitions"]
    return {(row["partition_index"], one["producer_id"]) for row in rows for one in row["active_producers"]}
