"""The base class of random request sequences that produce, read and delete records in one compacted topic."""

from __future__ import annotations

import time
from collections import Counter
from typing import Any, Final

from compat.harness.waiting import wait_until
from compat.kit.differential.sequences.sequence import Sequence, Then
from compat.kit.differential.sequences.sides import LONG_MS, Side
from klamm.kproto.records import Record, batches, build_batch, iter_records
from klamm.proxy.normalize import Json

_SEGMENT_MS: Final = 3_600_000
_SETTINGS: Final = {
    "cleanup.policy": "compact,delete",
    "retention.ms": -1,
    "min.cleanable.dirty.ratio": 0,
    "segment.ms": _SEGMENT_MS,
    "message.timestamp.after.max.ms": 1000 * _SEGMENT_MS,
}


def contents(side: Side, data: bytes | None) -> list[Json]:
    """Decode record batches into comparable values, with the offset and key of each record."""
    return [
        {
            "offsets": [batch.base_offset, batch.last_offset],
            "producer_id": batch.producer_id >= 0 and side.named(batch.producer_id, "producer"),
            "producer_epoch": batch.producer_epoch,
            "is_marker": batch.is_control,
            "keys": {str(record.offset): record.key for record in iter_records(batch)},
        }
        for batch in batches(data or b"")
    ]


class LogSequence(Sequence):
    """A sequence of requests on one compacted topic.

    The sequence controls when the log cleaner runs. All records of a partition get the same timestamp, so its segment
    never rolls by itself. `compact()` advances the timestamp by more than `segment.ms`, which forces a roll.
    """

    def create_log(self, partitions: int) -> None:
        self.topic = f"{self.name}-t"
        self.create_topic(self.topic, partitions, _SETTINGS)
        self._began_ms = int(time.time() * 1000)
        self.compactions = Counter[int]()

    def partition(self) -> int:
        """Pick a partition, most often the first."""
        return self.random.randrange(self.topics[self.topic]) if self.chance(0.5) else 0

    def keys(self) -> list[str]:
        """Pick the keys for a batch. Many of them repeat, so that compaction removes records."""
        first, count = self.random.choice([0, 0, 3, 20, 50]), self.pick({1: 3, 3: 3, 8: 2, 30: 1})
        return [str(key) for key in range(first, first + count)]

    def produce(
        self, client: str, partition: int, keys: list[str], then: Then | None = None, version: int = 11, **more: Any
    ) -> None:
        """Produce one batch with a record for each key, without waiting for the response.

        `more` has the transactional id and batch header fields such as the producer id.
        """
        timestamp = self._began_ms + 2 * _SEGMENT_MS * self.compactions[partition]
        records = [Record(offset, timestamp, key.encode(), b"v") for offset, key in enumerate(keys)]
        transactional_id = more.pop("transactional_id", None)
        self.steps.append(f"the next batch has {len(keys)} keys from {keys[0]} {more or ''}")
        data = [{"index": partition, "records": lambda side: build_batch(records, **side.actual(more))}]
        self.send(
            client,
            "Produce",
            version,
            then,
            transactional_id=transactional_id,
            acks=-1,
            timeout_ms=LONG_MS,
            topic_data=[{"name": self.topic, "partition_data": data}],
        )

    def fetching(self, partition: int, offset: int, isolation_level: int = 0, wait_ms: int = 0) -> dict[str, Any]:
        """Return the fields for a Fetch request of version 12."""
        row = {"partition": partition, "fetch_offset": offset, "partition_max_bytes": 1 << 20}
        topics = [{"topic": self.topic, "partitions": [row]}]
        return {"max_wait_ms": wait_ms, "min_bytes": 1, "isolation_level": isolation_level, "topics": topics}

    def listing(self, partition: int, timestamp: int = -1, isolation_level: int = 0) -> dict[str, Any]:
        """Return the fields for a ListOffsets request."""
        topics = [{"name": self.topic, "partitions": [{"partition_index": partition, "timestamp": timestamp}]}]
        return {"replica_id": -1, "isolation_level": isolation_level, "topics": topics}

    def offsets(self, partition: int) -> range:
        """Return the range from a partition's log start offset to its end offset."""
        responses = (self.ask("ListOffsets", 7, **self.listing(partition, timestamp)) for timestamp in (-2, -1))
        return range(*(response["topics"][0]["partitions"][0]["offset"] for response in responses))

    def normal(self, api: str, response: Json) -> Json:
        if api == "Fetch" and isinstance(response, dict):
            # Kafka's last stable offset can be below the log start offset (docs/reference/differences.md).
            row = response["responses"][0]["partitions"][0]
            row["last_stable_offset"] = max(row["last_stable_offset"], row["log_start_offset"])
        return response

    def read(self, side: Side, partition: int, offset: int, isolation_level: int = 0) -> Json:
        """Read a partition from `offset` as a consumer does. Return its batches, and mark the aborted ones."""
        found: list[Json] = []
        while True:
            response = side.call("Fetch", 12, **self.fetching(partition, offset, isolation_level))
            row = self.normal("Fetch", response)["responses"][0]["partitions"][0]
            read, aborted = contents(side, row.pop("records")), row.pop("aborted_transactions") or []
            if not read:
                return {**row, "batches": found}
            for batch in read:
                producer, offset = batch["producer_id"], batch["offsets"][1] + 1
                own = [one for one in aborted if one["producer_id"] == producer and one["first_offset"] < offset]
                # Kafka's recovery forgets an aborted transaction of which compaction has left only the marker.
                is_uncertain = batch["is_marker"] and self.has_restarted
                found.append({**batch, "is_aborted": bool(own) and not is_uncertain})
                if batch["is_marker"]:
                    aborted = [one for one in aborted if one not in own]

    def compact(self, partition: int) -> None:
        """Roll the segment and wait until it is compacted. The partition must have no open transaction."""
        offsets = self.offsets(partition)
        self.produce("admin", partition, ["witness", "witness"])
        self.compactions[partition] += 1
        self.produce("admin", partition, ["roll"])
        self.settle()

        def is_done(side: Side) -> bool:
            try:
                return str(offsets.stop) not in self.read(side, partition, offsets.stop)["batches"][0]["keys"]
            except ConnectionError:
                if side is not self.sides[1]:
                    raise
                side.disconnect("admin")  # Kafka's cleaner can replace a segment while a fetch is sending it
                return False

        def compacted(side: Side) -> Json:
            wait_until(lambda: is_done(side))
            return self.read(side, partition, offsets.start)

        self.both(f"partition {partition} is compacted", compacted)

    def delete_records(self, partition: int, offset: int) -> None:
        rows = [{"partition_index": partition, "offset": offset}]
        self.ask("DeleteRecords", 2, topics=[{"name": self.topic, "partitions": rows}], timeout_ms=LONG_MS)
