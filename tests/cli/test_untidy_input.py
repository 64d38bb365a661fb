"""Commands and REST on input that is ordinary elsewhere: other programs' JSON, REST's output, and Kafka's answers."""

import json
import time
import urllib.error
import urllib.request

import pytest
from confluent_kafka import Producer

from compat.features.commands.in_process import klamm
from klamm.cli.commands import long_lines
from klamm.client import groups
from klamm.kproto import errors
from klamm.kproto.errors import KafkaError
from klamm.testing import Cluster
from tests.rest.test_warnings import warning_of
from tests.untidy_topics import read_topic


@pytest.fixture(scope="module")
def running():
    with Cluster(rest=True) as cluster:
        yield cluster


@pytest.fixture
def cluster(running, monkeypatch):
    monkeypatch.setenv("KLAMM_BOOTSTRAP_SERVER", running.bootstrap_servers)
    return running


def fill(cluster, topic, records, partitions=1):
    cluster.create_topic(topic, partitions)
    producer = Producer(cluster.client_config)
    for arguments in records:
        producer.produce(topic, **arguments)
    assert producer.flush(60) == 0


def rest(cluster, path, body=None):
    headers = {"Content-Type": "application/vnd.kafka.binary.v2+json"}
    request = urllib.request.Request(cluster.rest_url + path, body and json.dumps(body).encode(), headers)
    with urllib.request.urlopen(request) as response:
        return response.read().decode()


def test_a_deleted_record_does_not_hide_later_ones_from_a_search_by_time():
    with Cluster(config={"klamm.lenient": "false"}) as cluster:  # it searches as Kafka does
        cluster.create_topic("t", config={"segment.bytes": 1 << 20})
        producer, now_ms = Producer(cluster.client_config), int(time.time() * 1000)
        for size, age_ms in (1, 60_000), (600_000, 5 * 3_600_000), (600_000, 0), (1, 0):
            producer.produce("t", bytes(size), timestamp=now_ms - age_ms)
            assert producer.flush(60) == 0
        server = "-b", cluster.bootstrap_servers
        klamm("topics", "delete-records", "t", "--before", "1", *server)
        assert klamm("consume", "t", "-e", "-o", "1h", "-f", "%o ", *server).out.split() == ["2", "3"]
        (moved,) = json.loads(klamm("groups", "seek", "g", "-t", "t", "--to", "1h", "--json", *server).out)
        assert moved["after"] == 2
        klamm("topics", "delete-records", "t", "--before", "1h", *server)
        assert [record.offset for record in cluster.records("t")] == [2, 3]


def test_rests_binary_lines_come_back_as_the_same_bytes(cluster):
    records = [{"key": b"\xff", "value": None, "headers": [("h", b"2"), ("n", None)]}, {"value": b"tea"}]
    fill(cluster, "binary", records)
    cluster.create_topic("binary-copy")
    klamm("produce", "binary-copy", "--json", stdin=rest(cluster, "/topics/binary/records?format=binary"))
    source, copy = (read_topic(cluster.client_config, name)[0] for name in ("binary", "binary-copy"))
    assert [each.content for each in copy] == [each.content for each in source]


def test_rest_reads_each_repeated_partition_and_refuses_text_as_base64(cluster):
    fill(cluster, "three", [{"value": "x", "partition": index} for index in range(3)], partitions=3)
    lines = rest(cluster, "/topics/three/records?partition=1&partition=2&from=@1").splitlines()
    assert sorted(json.loads(line)["partition"] for line in lines) == [1, 2]
    with pytest.raises(urllib.error.HTTPError, match="422"):
        rest(cluster, "/topics/three", {"records": [{"value": "hello world"}]})


def test_filters_read_json_with_nan_or_a_bom_and_warn_of_near_misses(cluster):
    values = ['{"order_ref": 1, "n": NaN}', '{"order_ref": 1, "n": -Infinity}', '\ufeff{"order_ref": 1}', "{broken"]
    fill(cluster, "json", [{"value": value} for value in values])

    def filtered(text):
        return klamm("consume", "json", "-e", "--from-beginning", "--filter", text)

    assert filtered("value.order_ref=1").out.splitlines() == values[:3]
    assert filtered("value.n>5").out == ""
    assert filtered("value.orderRef=1").err.count("similar name order_ref") == 1
    assert "three more zeros" in filtered("timestamp>1798900000").err


def test_options_that_have_no_effect_get_a_warning(cluster):
    fill(cluster, "short", [{"value": "x"}])
    cluster.create_topic("short-copy")
    assert "nothing of it is sent" in klamm("copy", "short", "short-copy", "--source-offsets", "0:99").err


def test_a_seek_names_the_partitions_that_it_leaves_out(cluster):
    cluster.create_topic("grown", 3)
    klamm("groups", "seek", "grown", "--topic", "grown:0", "--to", "start")
    assert "only --topic would move them: 1, 2" in klamm("groups", "seek", "grown", "--to", "start").err
    assert klamm("groups", "seek", "grown", "--topic", "grown", "--to", "start").err == ""
    assert klamm("groups", "seek", "grown", "--to", "start").err == ""


def test_a_decoded_line_that_has_an_offset_is_encoded():
    schema = {"type": "record", "name": "Order", "fields": [{"name": "id", "type": "long"}]}
    with Cluster(
        registry=True, seed={"topics": {"t": 1}, "schemas": [{"subject": "t-value", "schema": schema}]}
    ) as cluster:
        command = ["produce", "t", "--json", "-b", cluster.bootstrap_servers, "-r", cluster.registry_url]
        line = '{"offset": 0, "value": {"id": 1}}\n'
        assert klamm(*command, stdin=line).status == 0
        assert cluster.records("t", decode=True)[0].value_schema == {"id": 1}


def test_damage_in_the_metadata_log_stops_the_node_as_verify_predicts(tmp_path):
    with Cluster(data_dir=tmp_path, topics=["kept", "cut"]) as cluster:
        cluster.produce("cut", "pay100")
        cluster.produce("kept", "x")
    with Cluster(data_dir=tmp_path, topics=["damaged"]):
        pass
    (segment,) = tmp_path.rglob("__cluster_metadata-0/*.log")
    segment.write_bytes(segment.read_bytes().replace(b"damaged", b"demaged"))
    directory = str(segment.parents[1])
    assert "klamm refuses to start" in klamm("log", "verify", directory).out
    with pytest.raises(Exception, match="__cluster_metadata-0 is damaged"), Cluster(data_dir=tmp_path):
        pass
    (segment,) = tmp_path.rglob("cut-0/*.log")
    segment.write_bytes(segment.read_bytes().replace(b"pay100", b"pay900"))
    assert klamm("log", "repair", "--cut-metadata", directory).out.count("new records reuse these offsets") == 1
    with Cluster(data_dir=tmp_path) as cluster:
        assert [record.value for record in cluster.records("kept")] == [b"x"]


def test_a_lag_of_the_rest_api_names_an_unreadable_offset(monkeypatch):
    read_offsets = groups._read_offsets

    def with_a_failure(group_id, group_type):
        offsets = yield from read_offsets(group_id, group_type)
        del offsets.committed["t", 1]
        offsets.failures["t", 1] = KafkaError(errors.UNSTABLE_OFFSET_COMMIT)
        return offsets

    with Cluster(rest=True, topics={"t": 2}, process=False) as cluster:
        cluster.seek("g", "t", to=0)
        monkeypatch.setattr(groups, "_read_offsets", with_a_failure)
        cluster_id = json.loads(rest(cluster, "/v3/clusters"))["data"][0]["cluster_id"]
        warning = warning_of(f"{cluster.rest_url}/v3/clusters/{cluster_id}/consumer-groups/g/lags")
        assert "the offsets of group g in t-1 cannot be read" in warning


@pytest.mark.parametrize("exists", [True, False])
def test_a_line_beyond_the_topics_limit_is_refused_before_its_end(cluster, monkeypatch, exists):
    monkeypatch.setattr(long_lines, "_LONG_BYTES", 1000)
    topic, line = f"long-{exists}", b"x" * 2_000_000
    if exists:
        cluster.create_topic(topic)
    done = klamm("produce", topic, stdin=b"a\n" + line)
    assert done.status == 2 and "line 2 is longer than the limit of 1,048,588 bytes" in done.err
    assert klamm("produce", topic, "-z", "gzip", stdin=line).status == 0
    assert klamm("produce", topic, "--lines", "2-", stdin=line + b"\nb").status == 0
    cluster.create_topic(f"{topic}-raised", config={"max.message.bytes": 3_000_000})
    assert klamm("produce", f"{topic}-raised", stdin=line).status == 0
