"""Checks the leader epochs and leader addresses (KIP-951) that the server returns after a restart.

A restart need not bump the epoch: many single-node servers always report 0. Consumers validate that epoch too.
"""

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
from klamm.kproto import errors

_EARLIEST: Final = -2
_WRONG_EPOCH: Final = (errors.FENCED_LEADER_EPOCH, errors.UNKNOWN_LEADER_EPOCH)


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
        current_epochs = self._connections.retrying(self._current_epochs)
        with_epochs = [each for each in self.partitions if current_epochs[each][0] >= 0]
        if not with_epochs:
            self.gap = "the server has no leader epochs: Metadata returns -1"
        elif not any(reader.epochs[each] for each in with_epochs):
            self.gap = "no record could be read after the restart"
        for partition in with_epochs:
            first, first_described = self._first_epochs[partition]
            current, described = current_epochs[partition]
            if current < first:
                self._ledger.report(Kind.WRONG_LEADER_EPOCH, [first_described, described].copy)
            if 0 <= first < current:
                self._check_hints(partition, first)
            self._check_oldest_batches(partition, reader.epochs[partition], described)
        if with_epochs:
            self._check_fetch(with_epochs[0], current_epochs[with_epochs[0]][1])

    def _check_oldest_batches(self, partition: int, end_offsets: dict[int, int], described: Event) -> None:
        epoch, end = next(iter(end_offsets.items()), (-1, 0))
        if epoch >= 0:  # consumers do not validate a position whose batch has no epoch
            read = now(f"the batches of partition {partition} have leader epoch {epoch} up to offset {end - 1}")
            self._check_earliest(partition, epoch, [described, read])
            self._check_end(partition, epoch, end, [described, read])

    def _check_fetch(self, partition: int, described: Event) -> None:
        """Check that Fetch accepts the epoch from Metadata. Like a consumer, refresh that epoch before each retry."""

        def fetch() -> None:
            topics = self._fetch_topics(partition, self._current_epochs()[partition][0])
            self._connections.call(self._connections.leader(partition), "Fetch", max_wait_ms=0, topics=topics)

        try:
            self._connections.retrying(fetch)
        except Failure as failure:
            if not (failure.code in _WRONG_EPOCH and failure.has_lasted):
                raise
            refused = now(f"for {self._schedule.timeout_s:g} s, {failure} although it had the epoch from Metadata")
            self._ledger.report(Kind.WRONG_LEADER_EPOCH, [described, refused].copy)

    def _fetch_topics(self, partition: int, epoch: int) -> list[dict[str, Any]]:
        row = {"partition": partition, "current_leader_epoch": epoch, "partition_max_bytes": 1 << 20}
        return [{"topic": self._topic.name, "topic_id": self._topic.topic_id, "partitions": [row]}]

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
        topics = self._fetch_topics(partition, old_epoch)
        with suppress(Failure):
            sent = now(f"{self.name} sent a Fetch with the old leader epoch {old_epoch}")
            pending = self._connections.send(self._connections.leader(partition), "Fetch", max_wait_ms=0, topics=topics)
            response = self._connections.receive(pending)
            for each in differing_addresses(response, pending.version, self._context.server.brokers):
                text = f"the response has {each.address} for broker {each.node_id}, and Metadata has {each.in_metadata}"
                self._ledger.report(Kind.WRONG_LEADER_ADDRESS, [sent, now(text)].copy)
