"""Checks the leader epochs and leader addresses (KIP-951) that the server returns after a restart bumps the epoch."""

from __future__ import annotations

from contextlib import suppress
from typing import Any, Final

from compat.history.anomalies import Event, Kind
from compat.history.ledger import now
from compat.kit.guard.addresses import differing_addresses
from compat.kit.workload.connections import Failure
from compat.kit.workload.producers import Producer
from compat.kit.workload.readers import LogReader
from compat.kit.workload.worker import Scene

_EARLIEST: Final = -2


class EpochObserver(Producer):
    """A producer that writes before and after the server restart, and then checks the leader epochs.

    The epochs that the server reports must be consistent with those in the stored batches.
    """

    rounds_needed = 1

    def __init__(self, scene: Scene, name: str) -> None:
        super().__init__(scene, name)
        self._first_epochs: dict[int, tuple[int, Event]] = {}

    def round(self) -> None:
        self._first_epochs = self._first_epochs or self._connections.retrying(self._current_epochs)
        self._connections.retrying(self._write_plain_records)
        self._schedule.pause(0.2)

    def _current_epochs(self) -> dict[int, tuple[int, Event]]:
        epochs = {row.partition_index: row.leader_epoch for row in self._connections.describe().partitions}
        return {
            key: (each, now(f"Metadata returned leader epoch {each} for partition {key}"))
            for key, each in epochs.items()
        }

    def finish(self) -> None:
        reader = LogReader(self.scene, self._connections, "a reader", is_committed=False)
        while self._connections.retrying(reader.fetch):
            pass
        current_epochs, has_changed = self._connections.retrying(self._current_epochs), False
        for partition in (each for each in self.partitions if reader.epochs[each]):
            (first, first_described), (current, described) = self._first_epochs[partition], current_epochs[partition]
            if 0 <= current < first:
                self._ledger.report(Kind.WRONG_LEADER_EPOCH, [first_described, described].copy)
            epoch, end = next(iter(reader.epochs[partition].items()))
            if 0 <= epoch < current:
                has_changed = True
                read = now(f"the batches of partition {partition} have leader epoch {epoch} up to offset {end - 1}")
                self._check_earliest(partition, epoch, [described, read])
                self._check_end(partition, epoch, end, [described, read])
                self._check_hints(partition, epoch)
        if not has_changed:
            self.gap = "the restart has changed no leader epoch, or the server has no leader epochs"

    def _ask_leader(self, partition: int, api: str, **fields: Any) -> Any:
        connections = self._connections
        return connections.retrying(lambda: connections.call(connections.leader(partition), api, **fields))

    def _check_earliest(self, partition: int, epoch: int, history: list[Event]) -> None:
        if self._context.supports("ListOffsets", 4):
            topics = [
                {"name": self._topic.name, "partitions": [{"partition_index": partition, "timestamp": _EARLIEST}]}
            ]
            row = self._ask_leader(partition, "ListOffsets", replica_id=-1, topics=topics).topics[0].partitions[0]
            if row.leader_epoch > epoch:
                listed = now(f"ListOffsets returned leader epoch {row.leader_epoch} for the first offset")
                self._ledger.report(Kind.WRONG_LEADER_EPOCH, [*history, listed].copy)

    def _check_end(self, partition: int, epoch: int, end: int, history: list[Event]) -> None:
        """Check that OffsetForLeaderEpoch returns an end offset of at least `end` for `epoch`.

        A lower offset would make consumers conclude that the log has been truncated.
        """
        if self._context.supports("OffsetForLeaderEpoch", 2):
            topics = [{"topic": self._topic.name, "partitions": [{"partition": partition, "leader_epoch": epoch}]}]
            row = (
                self._ask_leader(partition, "OffsetForLeaderEpoch", replica_id=-1, topics=topics)
                .topics[0]
                .partitions[0]
            )
            if row.end_offset < end:
                ended = now(f"OffsetForLeaderEpoch returned the end offset {row.end_offset} for leader epoch {epoch}")
                self._ledger.report(Kind.WRONG_LEADER_EPOCH, [*history, ended].copy)

    def _check_hints(self, partition: int, old_epoch: int) -> None:
        """Fetch with an outdated leader epoch, and check the leader's address in the response (KIP-951).

        Report an anomaly if that address differs from the one in Metadata.
        """
        if not (self._context.supports("Fetch", 16) and any(self._topic.topic_id)):
            return
        rows = [
            {"partition": partition, "current_leader_epoch": old_epoch, "fetch_offset": 0, "partition_max_bytes": 1024}
        ]
        topics = [{"topic_id": self._topic.topic_id, "partitions": rows}]
        with suppress(Failure):
            sent = now(f"{self.name} sent a Fetch with the old leader epoch {old_epoch}")
            pending = self._connections.send(self._connections.leader(partition), "Fetch", max_wait_ms=0, topics=topics)
            response = self._connections.receive(pending)
            for each in differing_addresses(response, pending.version, self._context.server.brokers):
                text = f"the response has {each.address} for broker {each.node_id}, and Metadata has {each.in_metadata}"
                self._ledger.report(Kind.WRONG_LEADER_ADDRESS, [sent, now(text)].copy)
