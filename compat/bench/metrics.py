"""Defines each benchmark metric: its key, label and unit, and whether higher is better."""

from __future__ import annotations

from collections.abc import Iterator
from typing import NamedTuple


class Metric(NamedTuple):
    """A label that begins with spaces continues the one before."""

    key: str
    label: str
    unit: str
    more_is_better: bool


def _more(key: str, label: str, unit: str) -> Metric:
    return Metric(key, label, unit, True)


def _less(key: str, label: str, unit: str) -> Metric:
    return Metric(key, label, unit, False)


RECOVERY_MB: tuple[int, ...] = (500, 1000, 2000)
PARTITION_COUNTS: tuple[int, ...] = (1000, 5000)
EMPTY_PARTITIONS = 10_000

RATES: tuple[int, ...] = (2000, 8000)
"""Requests a second, besides the usual 500."""
SIZES: tuple[tuple[int, int], ...] = tuple(
    (record, batch) for record in (100, 1000, 10_000) for batch in (16_384, 131_072, 1_000_000)
)
"""Bytes of a record and of its batch."""

CLUSTER_SIZES: tuple[int, ...] = (100, 1000, 10_000)


class Sender(NamedTuple):
    """A client library that sends one record at a time, with its defaults but for `settings` (senders/)."""

    key: str
    label: str
    library: str
    settings: tuple[str, ...] = ()
    partitions: int = 1
    is_also_with_acls: bool = False


_IDEMPOTENT = ("enable_idempotence=true",)
SENDERS: tuple[Sender, ...] = (
    # The fastest comes first: it warms Kafka up for the others.
    Sender("franz_go", "franz-go", "franz-go", is_also_with_acls=True),
    Sender("franz_go_12", "franz-go, 12 partitions", "franz-go", partitions=12),
    Sender("java", "Java", "java", is_also_with_acls=True),
    Sender("java_12", "Java, 12 partitions", "java", partitions=12),
    Sender("librdkafka", "librdkafka", "librdkafka", is_also_with_acls=True),
    Sender("librdkafka_lz4", "librdkafka with lz4", "librdkafka", ('compression.type="lz4"',)),
    Sender("kafka_python", "kafka-python", "kafka-python", is_also_with_acls=True),
    Sender("kafka_python_old", "kafka-python as for Kafka 0.11", "kafka-python", ("api_version=[0,11]",)),
    Sender("aiokafka", "aiokafka", "aiokafka", is_also_with_acls=True),
    Sender("aiokafka_idempotent", "aiokafka, idempotent", "aiokafka", _IDEMPOTENT),
    Sender("aiokafka_12", "aiokafka, idempotent, 12 partitions", "aiokafka", _IDEMPOTENT, partitions=12),
    Sender("round_trip", "librdkafka: produce, fetch and commit", "round-trip"),
)

GROWTH_SIZES: tuple[int, ...] = (100, 1000, 10_000)
GROWTH: dict[str, str] = {
    "connections": "connections: each is opened, sends 10 requests with one record and is closed",
    "partitions": "partitions: each is created, gets 10 requests with one record and is read",
    "classic": "members of a classic group: they join, rebalance five times and leave",
    "consumer": "members of a consumer group: they join, get a partition each, send 10 heartbeats and leave",
}


def _senders() -> Iterator[Metric]:
    for sender in SENDERS:
        yield _less(f"{sender.key}_cpu_us", f"broker CPU of a step, {sender.label}", "us")
        if sender.is_also_with_acls:
            yield _less(f"{sender.key}_acls_cpu_us", "  with ACLs", "us")


def _transactions(prefix: str, where: str) -> Iterator[Metric]:
    for count in (1, 10):
        partitions = "1 partition" if count == 1 else f"{count} partitions"
        key = f"{prefix}_{count}"
        yield _more(f"{key}_per_s", f"{where}transactions with {partitions}, 10 producers", "1/s")
        yield _less(f"{key}_cpu_us", "  broker CPU", "us")
        yield _less(f"{key}_p50_ms", "  1 producer: whole transaction, p50", "ms")
        yield _less(f"{key}_commit_p50_ms", "  commit, p50", "ms")
        yield _less(f"{key}_commit_p99_ms", "  commit, p99", "ms")


def _groups() -> Iterator[Metric]:
    for size in (100, 1000):
        for kind in ("classic", "consumer", "share", "streams"):
            key = f"group_{kind}_{size}"
            yield _less(f"{key}_join_ms", f"{kind} group: {size:,} members join", "ms")
            yield _less(f"{key}_leave_ms", "  one leaves", "ms")
            yield _less(f"{key}_cpu_ms", "  broker CPU of both", "ms")
    for kind in ("classic", "consumer", "share", "streams"):
        yield _less(f"group_memory_{kind}_mb", f"memory of 10,000 {kind} groups", "MB")


def _services() -> Iterator[Metric]:
    names = {"none": "no HTTP service", "registry": "--registry", "rest": "--rest", "metrics": "--metrics",
             "console": "--console", "http": "--http (all)"}  # fmt: skip
    for service, label in names.items():
        yield _less(f"services_{service}_start_s", f"start to first response, {label}", "s")
        yield _less(f"services_{service}_anonymous_mb", "  anonymous memory", "MB")
    for prefix, label in (("alone", "console closed"), ("watched", "console open")):
        yield _more(f"{prefix}_tiny_per_s", f"produce 1 x 100 B, 32 connections, {label}", "req/s")
        yield _more(f"{prefix}_produce_16k_mb_s", f"produce 16 KB batches, {label}", "MB/s")


METRICS: tuple[Metric, ...] = (
    *_senders(),
    _less("no_rules_cpu_us", "broker CPU of produce 1 x 100 B, 32 connections, without rules", "us/req"),
    _less("other_rules_cpu_us", "  with a quota and a fault rule for another client", "us/req"),
    _less("start_fresh_s", "start to first response, empty directory", "s"),
    _less("start_acknowledged_s", "start to first acknowledged record", "s"),
    _less("start_group_s", "start to first record of a new group", "s"),
    _less("group_resident_mb", "resident memory after that", "MB"),
    _less("start_again_s", "start to first response, existing directory", "s"),
    _less("rest_resident_mb", "resident memory at rest", "MB"),
    _less("rest_anonymous_mb", "anonymous memory at rest", "MB"),
    _less("loaded_resident_mb", "resident memory after the load", "MB"),
    _less("loaded_anonymous_mb", "anonymous memory after the load", "MB"),
    _more("tiny_per_s", "produce 1 x 100 B, 32 connections", "req/s"),
    _less("tiny_cpu_us", "  broker CPU", "us/req"),
    _more("tiny_pipelined_per_s", "produce 1 x 100 B, 16 connections x 5", "req/s"),
    _less("tiny_pipelined_cpu_us", "  broker CPU", "us/req"),
    _more("tls_tiny_per_s", "over TLS: produce 1 x 100 B, 32 connections", "req/s"),
    _less("tls_tiny_cpu_us", "  broker CPU", "us/req"),
    _more("tls_produce_16k_mb_s", "over TLS: produce 16 KB batches", "MB/s"),
    _less("tls_produce_16k_cpu", "  broker CPU", "s/GB"),
    _more("synced_1_per_s", "produce 1 x 100 B, flush.messages=1, 32 connections, 1 partition", "req/s"),
    _less("synced_1_p99_ms", "  p99 latency", "ms"),
    _more("synced_32_per_s", "produce 1 x 100 B, flush.messages=1, 32 connections, 32 partitions", "req/s"),
    _less("synced_32_p99_ms", "  p99 latency", "ms"),
    _more("produce_16k_mb_s", "produce 16 KB batches", "MB/s"),
    _less("produce_16k_cpu", "  broker CPU", "s/GB"),
    _more("produce_1m_mb_s", "produce 1 MB batches", "MB/s"),
    _less("produce_1m_cpu", "  broker CPU", "s/GB"),
    _less("produce_1m_p99_ms", "  p99 latency", "ms"),
    _more("fetch_mb_s", "fetch, 1 connection, 1 MB a partition", "MB/s"),
    _less("fetch_cpu", "  broker CPU", "s/GB"),
    _more("fetch_sealed_mb_s", "fetch, the same from sealed segments", "MB/s"),
    _less("fetch_sealed_cpu", "  broker CPU", "s/GB"),
    _less("rate_p50_us", "produce latency at 500/s, p50", "us"),
    _less("rate_p99_us", "produce latency at 500/s, p99", "us"),
    _less("beside_large_p50_us", "the same beside 1 MB batches, p50", "us"),
    _less("beside_large_p99_us", "the same beside 1 MB batches, p99", "us"),
    _less("e2e_p50_us", "produce to consume at 500/s, p50", "us"),
    _less("e2e_p99_us", "produce to consume at 500/s, p99", "us"),
    _less("metadata_cached_us", "Metadata of 10,000 partitions, p50", "us"),
    _less("metadata_changed_us", "  first one after a new topic, p50", "us"),
    _less("metadata_uncached_us", "  first one in a version, p50", "us"),
    _more("connections_per_s", "connections opened, each asks ApiVersions", "1/s"),
    *(
        metric
        for rate in RATES
        for metric in (
            _less(f"rate_{rate}_p50_us", f"produce latency at {rate:,}/s, 4 connections, p50", "us"),
            _less(f"rate_{rate}_p99_us", "  p99", "us"),
        )
    ),
    _more("many_connections_per_s", "produce 1 x 100 B, 1,000 connections", "req/s"),
    _less("many_connections_p99_ms", "  p99 latency", "ms"),
    _less("idle_connections_mb", "anonymous memory of 2,000 idle connections", "MB"),
    _less("rebalance_p50_ms", "rebalance of a group of 100 members, p50", "ms"),
    _less("rebalance_1000_p50_ms", "rebalance of a group of 1,000 members, p50", "ms"),
    *(_less(f"growth_{kind}_{size}_ms", f"broker CPU, {kind}, {size:,}", "ms")
      for kind in GROWTH for size in GROWTH_SIZES),
    _more("share_1_per_s", "share group, 1 member, 500 x 100 B a fetch", "records/s"),
    _less("share_1_cpu_us", "  broker CPU", "us/record"),
    _more("share_10_per_s", "share group, 10 members", "records/s"),
    _less("share_10_cpu_us", "  broker CPU", "us/record"),
    *_transactions("txn", ""),
    _less("librdkafka_txn_cpu_us", "broker CPU of a transaction with 10 partitions, librdkafka", "us"),
    _more("exactly_once_per_s", "exactly-once loop, Java", "records/s"),
    _less("exactly_once_cpu_us", "  broker CPU", "us/record"),
    *(
        metric
        for kind, topic in (("committed", "committed transactions"), ("aborted", "every second transaction aborted"))
        for level in ("uncommitted", "committed")
        for metric in (
            _more(f"read_{level}_{kind}_mb_s", f"fetch, {topic}, read_{level}", "MB/s"),
            _less(f"read_{level}_{kind}_cpu", "  broker CPU", "s/GB"),
        )
    ),
    *_groups(),
    *(
        _more(f"{kind}_{record}_{batch}_mb_s", f"{kind}, {record:,} B records, {batch:,} B batches", "MB/s")
        for kind in ("produce", "fetch")
        for record, batch in SIZES
    ),
    _more("java_produce_mb_s", "ProducerPerformance 1000 B, defaults", "MB/s"),
    _less("java_produce_cpu", "  broker CPU", "s/GB"),
    _more("java_tuned_mb_s", "ProducerPerformance, batch 128 K, linger 5", "MB/s"),
    _less("java_tuned_cpu", "  broker CPU", "s/GB"),
    _more("java_lz4_mb_s", "ProducerPerformance, the same with lz4", "MB/s"),
    _more("java_consume_mb_s", "ConsumerPerformance", "MB/s"),
    _less("java_consume_cpu", "  broker CPU", "s/GB"),
    _more("librdkafka_produce_mb_s", "confluent-kafka produce 1000 B, linger 5", "MB/s"),
    _more("librdkafka_consume_mb_s", "confluent-kafka consume", "MB/s"),
    _more("append_1_mb_s", "append, 1 partition, 16 KB batches", "MB/s"),
    _less("append_1_cpu", "  broker CPU", "s/GB"),
    _more("append_100_mb_s", "append, 100 partitions", "MB/s"),
    _less("append_100_cpu", "  broker CPU", "s/GB"),
    _more("read_1_mb_s", "read, 1 partition", "MB/s"),
    _less("read_1_cpu", "  broker CPU", "s/GB"),
    _more("read_100_mb_s", "read, 100 partitions", "MB/s"),
    _less("read_100_cpu", "  broker CPU", "s/GB"),
    *(_less(f"recovery_{mb}_s", f"SIGKILL to serving again, {mb:,} MB in 2 logs", "s") for mb in RECOVERY_MB),
    *(
        metric
        for count in PARTITION_COUNTS
        for metric in (
            _less(f"partitions_{count}_start_s", f"start with {count:,} partitions", "s"),
            _less(f"partitions_{count}_stop_s", "  clean stop", "s"),
            _less(f"partitions_{count}_anonymous_mb", "  anonymous memory", "MB"),
            _less(f"partitions_{count}_resident_mb", "  resident memory", "MB"),
            _less(f"partitions_{count}_files", "  open files", ""),
        )
    ),
    _less("empty_create_s", f"create a topic with {EMPTY_PARTITIONS:,} empty partitions", "s"),
    _less("empty_create_cpu_s", "  CPU", "s"),
    _less("empty_resident_mb", "  added resident memory", "MB"),
    _less("empty_stop_s", "  clean stop", "s"),
    _less("empty_start_s", "  next start", "s"),
    _more("replicated_tiny_per_s", "3 nodes: produce 1 x 100 B, acks=all, 32 connections", "req/s"),
    _less("replicated_tiny_cpu_us", "  CPU of all nodes", "us/req"),
    _more("replicated_java_mb_s", "3 nodes: ProducerPerformance acks=all, batch 128 K, linger 5", "MB/s"),
    _less("replicated_java_cpu", "  CPU of all nodes", "s/GB"),
    _more("replicated_librdkafka_mb_s", "3 nodes: confluent-kafka acks=all, linger 5", "MB/s"),
    _less("replicated_librdkafka_cpu", "  CPU of all nodes", "s/GB"),
    _less("replicated_p50_us", "3 nodes: latency of acks=all at 500/s, p50", "us"),
    _less("replicated_p99_us", "3 nodes: latency of acks=all at 500/s, p99", "us"),
    _less("replicated_request_cpu_us", "  CPU of all nodes", "us/req"),
    *_transactions("replicated_txn", "3 nodes: "),
    *(
        metric
        for key, label, service in (
            ("leader_killed", "3 nodes: SIGKILL of a leader", "writes"),
            ("leader_stopped", "3 nodes: SIGTERM of a leader", "writes"),
            ("controller_killed", "3 nodes: SIGKILL of the active controller", "topics"),
            ("controller_stopped", "3 nodes: SIGTERM of the active controller", "topics"),
        )
        for metric in (
            _less(f"{key}_ms", f"{label}, no {service} for", "ms"),
            _less(f"{key}_back_s", "  start to full ISR", "s"),
        )
    ),
    *(
        metric
        for size in CLUSTER_SIZES
        for metric in (
            _less(f"cluster_{size}_create_s", f"3 nodes: {size:,} partitions created, led and in sync", "s"),
            _less(f"cluster_{size}_metadata_us", "  Metadata of all, p50", "us"),
            _less(f"cluster_{size}_anonymous_mb", "  anonymous memory of all nodes", "MB"),
            _less(f"cluster_{size}_grown_mb", "  of that since the start", "MB"),
            _less(f"cluster_{size}_failover_s", "  SIGKILL of a broker until all are led", "s"),
            _less(f"cluster_{size}_back_s", "  start to full ISR", "s"),
        )
    ),
    *_services(),
    _less("cluster_first_ms", "the first klamm.testing.Cluster of a process, with its imports", "ms"),
    _less("cluster_first_cpu_ms", "  its CPU", "ms"),
    _less("cluster_ready_ms", "klamm.testing.Cluster ready, modules imported", "ms"),
)  # fmt: skip
MORE_IS_BETTER: dict[str, bool] = {metric.key: metric.more_is_better for metric in METRICS}
