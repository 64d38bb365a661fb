"""Metrics of groups, including per-partition lag, and of the transaction coordinator."""

from __future__ import annotations

from math import nan
from typing import TYPE_CHECKING, Final

from klamm.coordinators.groups.offsets.group_offsets import OffsetReader
from klamm.metrics.page import Sample, labels
from klamm.runtime.steps import Work, in_parts, waited
from klamm.server.shares.end_offsets import end_offsets

if TYPE_CHECKING:
    from klamm.coordinators.groups.group import Group
    from klamm.metrics.page import MetricsPage
    from klamm.server.broker import Broker

_GROUPS_PER_STEP: Final = 50
_STATES: Final = ("PreparingRebalance", "CompletingRebalance", "Stable", "Dead", "Empty")
_LOAD_WINDOW_MS: Final = 30_000.0
_TIMEOUT_MS: Final = 2000.0
"""The timeout for requests to other brokers. It is short, because Prometheus abandons a scrape after 10 s."""

Committed = tuple[str, str, int, int]
"""A committed offset, as (group, topic, partition, offset)."""


class CoordinatorMetrics:
    """Coordinator metrics. Each broker reports only the groups that it coordinates."""

    def __init__(self, broker: Broker) -> None:
        self._broker = broker

    def write(self, page: MetricsPage) -> Work[None]:
        groups: list[Group] = []
        for shard in self._broker.groups.runtime.shards:
            groups += shard.listing.committed()
            yield
        states = dict.fromkeys(_STATES, 0)
        for group in groups:
            states[group.state_name] = states.get(group.state_name, 0) + 1
        name = "kafka_coordinator_group_groupmetadatamanager_numgroups"
        page.add(name, "Groups that this broker coordinates", len(groups))
        for state in _STATES:
            page.add(f"{name}{state.lower()}", f"Groups in the state {state}", states[state])
        rows = [(labels(consumergroup=group.group_id), float(len(group.members))) for group in groups]
        yield from page.add_many("kafka_consumergroup_members", "Members of a group", rows)
        committed = yield from self._committed(groups)
        yield from self._write_lags(page, committed)
        self._write_transactions(page)

    def _committed(self, groups: list[Group]) -> Work[list[Committed]]:
        rows: list[Committed] = []
        for part in in_parts(groups, _GROUPS_PER_STEP):
            for group in part:
                offsets = yield from waited(self._broker.groups.offsets(OffsetReader(group.group_id), None, False))
                rows += [
                    (group.group_id, topic, index, committed.offset)
                    for topic, partitions in offsets.topics.items()
                    for index, committed in partitions.items()
                ]
            yield
        return rows

    def _write_lags(self, page: MetricsPage, committed: list[Committed]) -> Work[None]:
        ends = yield from self._ends({(topic, index) for _, topic, index, _ in committed})
        offsets: list[Sample] = []
        lags: list[Sample] = []
        offset_sums: dict[tuple[str, str], float] = {}
        lag_sums: dict[tuple[str, str], float] = {}
        for part in in_parts(committed, _GROUPS_PER_STEP):
            for group, topic, index, offset in part:
                label = labels(consumergroup=group, partition=index, topic=topic)
                offsets.append((label, float(offset)))
                offset_sums[group, topic] = offset_sums.get((group, topic), 0.0) + offset
                if (topic, index) in ends:
                    lag = max(ends[topic, index] - offset, 0)
                    lags.append((label, float(lag)))
                    lag_sums[group, topic] = lag_sums.get((group, topic), 0.0) + lag
            yield
        name = "kafka_consumergroup"
        yield from page.add_many(f"{name}_current_offset", "The committed offset", offsets)
        yield from page.add_many(
            (f"{name}_lag", f"{name}_uncommitted_offsets"), "Records from the committed offset to the end", lags
        )
        for suffix, text, sums in (
            ("current_offset_sum", "The committed offsets of a topic", offset_sums),
            ("lag_sum", "The lag of a topic", lag_sums),
        ):
            rows = [(labels(consumergroup=group, topic=topic), value) for (group, topic), value in sums.items()]
            yield from page.add_many(f"{name}_{suffix}", text, rows)

    def _ends(self, partitions: set[tuple[str, int]]) -> Work[dict[tuple[str, int], int]]:
        """Return the partitions' high watermarks. Partitions without a leader are omitted."""
        ends = {}
        for part in in_parts(list(self._broker.replicas), _GROUPS_PER_STEP):
            for partition in part:
                if (partition.topic, partition.index) in partitions:
                    ends[partition.topic, partition.index] = partition.high_watermark
            yield
        if elsewhere := partitions - ends.keys():
            broker = self._broker
            remote_ends = yield from end_offsets(broker.brokers, lambda: broker.metadata.image, elsewhere, _TIMEOUT_MS)
            ends.update((key, row.offset) for key, row in remote_ends.items() if not row.error_code)
        return ends

    def _write_transactions(self, page: MetricsPage) -> None:
        """Write the metrics for the time that the transaction coordinator took to load its partitions.

        As in Kafka, the values are NaN if no partition was loaded recently.
        """
        broker = self._broker
        since_ms = broker.clock.monotonic_ms() - _LOAD_WINDOW_MS
        loads = broker.transactions.runtime.loads if broker.has_transactions else ()
        times = [took_ms for at_ms, took_ms in loads if at_ms >= since_ms]
        name, text = "kafka_server_transaction_coordinator_metrics_partition_load_time", "Milliseconds to load"
        page.add(f"{name}_avg", f"{text} a partition of __transaction_state", sum(times) / len(times) if times else nan)
        page.add(f"{name}_max", f"{text} a partition of __transaction_state", max(times, default=nan))
