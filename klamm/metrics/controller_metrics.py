"""The metrics of the controller and of the metadata quorum."""

from __future__ import annotations

from collections import deque
from math import nan
from typing import TYPE_CHECKING, Final

from klamm.metrics.page import labels
from klamm.metrics.rates import QUANTILES, quantile
from klamm.runtime.steps import Pace, Work

if TYPE_CHECKING:
    from klamm.metrics.page import MetricsPage
    from klamm.metrics.rates import Rates
    from klamm.server.broker import Broker

_WINDOW_MS: Final = 30_000.0
"""The time window for averages. As in Kafka, an average is NaN if there were no events in this window."""


class ControllerMetrics:
    def __init__(self, broker: Broker, rates: Rates) -> None:
        self._broker, self._rates = broker, rates
        self._commits: deque[tuple[float, float]] = deque(maxlen=1000)
        """Recent commits, as (commit time, latency since the append)."""
        self._elections: deque[tuple[float, float]] = deque(maxlen=100)
        self._leaderless_ms: float | None = None

    def begin(self) -> None:
        """Start observing the quorum. The node must already have joined it."""
        metadata = self._broker.metadata
        metadata.log.on_commit(self._committed)
        metadata.on_leader(self._leader_changed)

    def _committed(self, high_watermark: int) -> None:
        log, now_ms = self._broker.metadata.log, self._broker.clock.monotonic_ms()
        if self._broker.metadata.is_active and high_watermark == log.end_offset:
            self._commits.append((now_ms, now_ms - log.appended_ms))

    def _leader_changed(self) -> None:
        now_ms = self._broker.clock.monotonic_ms()
        if self._broker.metadata.controller_id < 0:
            self._leaderless_ms = now_ms if self._leaderless_ms is None else self._leaderless_ms
        elif self._leaderless_ms is not None:
            self._elections.append((now_ms, now_ms - self._leaderless_ms))
            self._leaderless_ms = None

    def write(self, page: MetricsPage, unclean_elections: int) -> Work[None]:
        if self._broker.config.is_controller:
            yield from self._write_controller(page, unclean_elections)
        self._write_quorum(page)

    def _write_controller(self, page: MetricsPage, unclean_elections: int) -> Work[None]:
        image = self._broker.metadata.image
        partitions = offline = not_preferred = 0
        pace = Pace(500)
        for topic in image.topics.by_id.values():
            for partition in topic.partitions.values():
                partitions += 1
                offline += not partition.has_leader
                not_preferred += partition.leader != partition.replicas[0]
                if pace.is_over():
                    yield
        brokers = image.cluster.brokers.values()
        fenced = sum(broker.fenced for broker in brokers)
        name = "kafka_controller_kafkacontroller"
        page.add(f"{name}_activecontrollercount", "1 on the active controller", self._broker.metadata.is_active)
        page.add(f"{name}_activebrokercount", "Running brokers", len(brokers) - fenced)
        page.add(f"{name}_fencedbrokercount", "Brokers that do not run", fenced)
        page.add(f"{name}_globaltopiccount", "Topics", len(image.topics.by_id))
        page.add(f"{name}_globalpartitioncount", "Partitions", partitions)
        page.add(f"{name}_offlinepartitionscount", "Partitions without a leader", offline)
        text = "Partitions whose leader is not the first replica"
        page.add(f"{name}_preferredreplicaimbalancecount", text, not_preferred)
        page.add(f"{name}_metadataerrorcount", "0, as a node stops if it cannot apply a record", 0)
        page.add(f"{name}_lastappliedrecordoffset", "The last record of the metadata that is applied", image.offset)
        text = "Milliseconds since the last record of the metadata was written"
        page.add(f"{name}_lastappliedrecordlagms", text, self._record_age_ms())
        names = tuple(f"kafka_controller_controllerstats_uncleanleaderelections{end}" for end in ("_total", "persec"))
        page.add(names, "Leaders that were not in sync", unclean_elections)
        active = self._broker.metadata.active
        times = [] if active is None else list(active.command_times)
        for column, (name, text) in enumerate(
            (
                ("eventqueuetimems", "Milliseconds that commands of the controller wait"),
                ("eventqueueprocessingtimems", "Milliseconds that commands of the controller take"),
            )
        ):
            ordered = sorted(row[column] for row in times)
            rows = [(labels(quantile=label), quantile(ordered, share)) for label, share in QUANTILES]
            page.add(f"kafka_controller_controllereventmanager_{name}", text, rows)

    def _record_age_ms(self) -> float:
        """Return the age of the last metadata record. As in Kafka, this is 0 on the active controller."""
        log = self._broker.log_dirs.metadata_log
        if self._broker.metadata.is_active or log is None:
            return 0.0
        return max(self._broker.clock.time_ms() - log.active_segment.max_timestamp, 0.0)

    def _write_quorum(self, page: MetricsPage) -> None:
        log = self._broker.metadata.log
        raft = log.raft
        grown = self._rates.per_second("metadata records", raft.end_offset)
        leads = raft.leader_id == raft.node_id
        appended, fetched = (grown, 0.0) if leads else (0.0, grown)
        commits, elections = self._recent(self._commits), self._recent(self._elections)
        for name, text, value in (
            ("current_leader", "The node id of the quorum's leader; -1: unknown", raft.leader_id),
            ("current_epoch", "The epoch of the quorum", raft.epoch),
            ("current_vote", "The node that this one has voted for; -1: none", raft.stored.voted_id),
            ("high_watermark", "The end of the committed metadata", raft.high_watermark),
            ("log_end_offset", "The end of the metadata log", raft.end_offset),
            ("append_records_rate", "Records per second that this node appends as the leader", appended),
            ("fetch_records_rate", "Records per second that this node fetches from the leader", fetched),
            ("commit_latency_avg", "Milliseconds to commit a record", sum(commits) / len(commits) if commits else nan),
            ("commit_latency_max", "Milliseconds to commit a record", max(commits, default=nan)),
            ("election_latency_max", "Milliseconds without a leader", max(elections, default=nan)),
        ):
            page.add((f"kafka_server_raftmetrics_{name}", f"kafka_server_raft_metrics_{name}"), text, value)
        state = [(labels(current_state=raft.state_name), 1.0)]
        page.add("kafka_server_raftmetrics_current_state", "The role of this node in the quorum", state)
        traffic = [] if log.replication is None else log.replication.traffic
        for name, text, value in (
            ("request_total", "Requests to other controllers", sum(each.requests for each in traffic)),
            ("response_total", "Their responses", sum(each.responses for each in traffic)),
            ("outgoing_byte_total", "Bytes sent to other controllers", sum(each.bytes_out for each in traffic)),
            ("incoming_byte_total", "Bytes received from other controllers", sum(each.bytes_in for each in traffic)),
        ):
            page.add(f"kafka_server_raftchannelmetrics_{name}", text, value)

    def _recent(self, events: deque[tuple[float, float]]) -> list[float]:
        since_ms = self._broker.clock.monotonic_ms() - _WINDOW_MS
        return [took_ms for at_ms, took_ms in events if at_ms >= since_ms]
