"""Positions, counts and lag agree with what librdkafka reads."""

import itertools
import json
import time

import pytest
from confluent_kafka import Producer

from compat.features.commands.in_process import klamm
from klamm.client import positions
from klamm.client.reading import FetchResult
from klamm.kproto import errors
from klamm.kproto.errors import KafkaError
from klamm.testing import Cluster
from tests.cli.position_judge import judge_all
from tests.console.running import Console

MORE_SEEDS = [pytest.param(seed, marks=pytest.mark.soak("takes a minute")) for seed in range(10, 22)]


@pytest.mark.parametrize("seed", [7, *MORE_SEEDS])
def test_all_routes_agree_with_a_consumer(seed):
    with Cluster(http=True) as cluster:
        assert judge_all(cluster, seed) == {}


MIDNIGHT_MS = 1_718_409_600_000  # 2024-06-15T00:00Z
HOUR_MS = 3_600_000


@pytest.fixture(scope="module")
def running():
    """Start a cluster whose topic `hours` has one record for each of the 100 hours around `MIDNIGHT_MS`."""
    with Cluster(console=True, config={"log.retention.ms": "-1"}) as cluster:
        cluster.create_topic("hours")
        producer = Producer(cluster.client_config | {"linger.ms": 1000})
        for number in range(100):
            producer.produce("hours", "x", timestamp=MIDNIGHT_MS + (number - 50) * HOUR_MS)
        assert producer.flush(60) == 0
        yield cluster


@pytest.fixture
def cluster(running, monkeypatch):
    monkeypatch.setenv("KLAMM_BOOTSTRAP_SERVER", running.bootstrap_servers)
    return running


def moves_of(done):
    return {row["partition"]: row["after"] for row in json.loads(done.out)}


def fill_with_gaps(cluster, topic):
    """Write 20 records, each after a gap of one offset."""
    cluster.create_topic(topic)
    for number in range(20):
        cluster.produce(topic, str(number), gap=1)


@pytest.mark.parametrize(
    ("text", "offset", "warning"),
    [
        ("2024-06-15", 50, ""),
        ("2024-06-15+09:00", 41, ""),
        ("2024-06-15-05:00", 55, ""),
        ("2024-06-15 03:00", 53, ""),
        ("100", 100, ""),
        ("2204-06-15", 100, "in the future"),
        ("1024-06-15", 0, "before 1970"),
        ("-10", 90, "counts from the end"),
    ],
)
def test_only_a_doubtful_position_gets_a_warning(cluster, text, offset, warning):
    done = klamm("groups", "seek", f"to {text}", "--topic", "hours", "--to", text, "--json")
    assert moves_of(done) == {0: offset}
    assert warning in done.err
    assert bool(done.err) == bool(warning)


@pytest.mark.parametrize("text", ["101", "20240615", str(MIDNIGHT_MS), f"@{MIDNIGHT_MS // 1000}"])
def test_a_position_that_cannot_be_meant_moves_no_group(cluster, text):
    assert klamm("groups", "seek", "unmoved", "--topic", "hours", "--to", text).status == 2
    assert "unmoved" not in klamm("groups", "list").out


def test_a_fraction_of_an_hour_is_refused(cluster):
    assert klamm("consume", "hours", "--exit", "--offset", "2024-06-15T18.30").status == 2


def test_a_shift_moves_only_committed_offsets(cluster):
    cluster.create_topic("three", 3)
    for index in range(3):
        cluster.produce("three", "x", partition=index)
    refused = klamm("groups", "seek", "shifted", "--topic", "three", "--to", "+1")
    assert (refused.status, refused.out) == (2, "")
    cluster.seek("shifted", "three", 0, to=0)
    done = klamm("groups", "seek", "shifted", "--topic", "three", "--to", "+1", "--json")
    assert moves_of(done) == {0: 1}
    assert "no offset to shift in partition three-1 and 1 more" in done.err


def test_a_group_with_one_commit_has_a_numeric_lag(cluster):
    cluster.create_topic("partly", 3)
    for index in range(3):
        cluster.produce("partly", "x", partition=index)
    cluster.seek("healthy", "partly", 0, to=1)
    (described,) = json.loads(klamm("groups", "describe", "healthy", "--json").out)
    assert (described["lag"], described["unknown_lags"]) == (0, 2)
    assert "lag 0, and unknown in 2 partitions" in klamm("groups", "describe", "healthy").out
    listed = klamm("groups", "list", "--lag")
    assert ["healthy", "classic", "Empty", "0"] in [line.split() for line in listed.out.splitlines()]
    assert "healthy: lag 0, and unknown in 2 partitions" in listed.err


def test_a_position_that_a_group_would_ignore_is_refused(cluster):
    cluster.seek("resuming", "hours", to=99)
    assert klamm("consume", "hours", "--group", "resuming", "--offset", "-5", "--exit")[:2] == (2, "")


def test_a_dry_run_warns_and_deletes_nothing(cluster):
    done = klamm("topics", "delete-records", "hours", "--before", "2204-06-15", "--dry-run", "--json")
    assert json.loads(done.out)[0]["start_offset"] == 100
    assert "in the future" in done.err
    assert len(cluster.records("hours")) == 100


@pytest.mark.parametrize(
    ("code", "reason"),
    [
        (errors.TOPIC_AUTHORIZATION_FAILED, "needs permission to READ the topic"),
        (errors.UNKNOWN_SERVER_ERROR, "the records cannot be counted"),
    ],
)
def test_after_a_failed_fetch_offsets_are_counted(cluster, monkeypatch, code, reason):
    def fail(offsets, **options):
        raise KafkaError(code)

    topic = f"failing-{code}"
    fill_with_gaps(cluster, topic)
    monkeypatch.setattr(positions, "fetch_once", fail)
    done = klamm("topics", "delete-records", topic, "--before", "-10")
    assert done.status == 0
    assert reason in done.err
    assert "so -10 counts offsets" in done.err
    assert len(cluster.records(topic)) == 5


def throttle_fetches(monkeypatch, count, throttle_ms):
    """Make the first `count` fetches empty, as Kafka does for a client that is over its quota."""
    fetch_once, numbers = positions.fetch_once, itertools.count()

    def throttled(offsets, **options):
        result = yield from fetch_once(offsets, **options)
        return FetchResult({}, throttle_ms) if next(numbers) < count else result

    monkeypatch.setattr(positions, "fetch_once", throttled)


def test_an_empty_fetch_is_retried(cluster, monkeypatch):
    fill_with_gaps(cluster, "retried")
    throttle_fetches(monkeypatch, count=2, throttle_ms=1)
    assert klamm("topics", "delete-records", "retried", "--before", "-10").err == ""
    assert len(cluster.records("retried")) == 10


@pytest.mark.parametrize(("count", "throttle_ms"), [(1000, 0), (1, 60_000)])
def test_counting_has_a_time_limit(cluster, monkeypatch, count, throttle_ms):
    topic = f"throttled-{count}"
    fill_with_gaps(cluster, topic)
    throttle_fetches(monkeypatch, count, throttle_ms)
    monkeypatch.setattr(positions, "_COUNTING_MS_MAX", 200)
    done = klamm("topics", "delete-records", topic, "--before", "-10")
    assert "would take too long, so -10 counts offsets" in done.err
    assert len(cluster.records(topic)) == 5


def test_counting_reads_only_so_much(cluster, monkeypatch):
    fill_with_gaps(cluster, "large")
    monkeypatch.setattr(positions, "_COUNTED_BYTES_MAX", 5)
    done = klamm("consume", "large", "--exit", "--offset", "-10")
    assert "would read too much, so -10 counts offsets" in done.err
    assert 5 <= len(done.out.split()) < 10


def test_batches_without_gaps_do_not_count_towards_the_record_limit(cluster, monkeypatch):
    monkeypatch.setattr(positions, "_DECODED_RECORDS_MAX", 5)
    done = klamm("consume", "hours", "--exit", "--offset", "-50")
    assert (len(done.out.split()), done.err) == (50, "")


def test_counting_back_from_an_open_transaction_gets_a_warning(cluster):
    cluster.create_topic("pending")
    producer = Producer(cluster.client_config | {"transactional.id": "pending"})
    producer.init_transactions(60)
    producer.begin_transaction()
    for _ in range(20):
        producer.produce("pending", "x")
    assert producer.flush(60) == 0
    done = klamm("topics", "delete-records", "pending", "--before", "-10", "--json")
    producer.abort_transaction(60)
    assert json.loads(done.out)[0]["start_offset"] == 0
    assert "a transaction is open in partition pending-0" in done.err


def test_the_last_records_are_found_in_a_compacted_batch(cluster, monkeypatch):
    cluster.create_topic("table", config={"cleanup.policy": "compact"})
    producer = Producer(cluster.client_config | {"linger.ms": 1000})
    for number, key in enumerate("abcdcdcd"):
        producer.produce("table", str(number), key=key)
    assert producer.flush(60) == 0
    cluster.compact("table")
    assert klamm("consume", "table", "--exit", "--offset", "-3").out.split() == ["1", "6", "7"]
    monkeypatch.setattr(positions, "_DECODED_RECORDS_MAX", 1)
    assert "would read too much" in klamm("consume", "table", "--exit", "--offset", "-3").err


def test_the_time_lag_is_the_age_of_the_next_record(cluster):
    cluster.seek("aged", "hours", to=50)
    (row,) = Console({"console": cluster.console_url}).get("group", id="aged")["partitions"]
    assert row["lag_ms"] == pytest.approx(time.time() * 1000 - MIDNIGHT_MS, abs=HOUR_MS / 2)


def test_deleting_a_misspelled_setting_is_refused(cluster):
    done = klamm("topics", "alter-config", "hours", "--delete", "retention.sm")
    assert (done.status, done.out) == (2, "")
    assert "did you mean retention.ms" in done.err


def test_deleting_a_vendors_setting_gets_no_warning(cluster):
    assert klamm("topics", "alter-config", "hours", "--delete", "confluent.value.schema.validation").err == ""
