"""Tests the initial topics, schemas and records that a cluster creates at startup."""

import json
import threading
from urllib.request import urlopen

import pytest

from compat.harness.ports import free_port
from klamm.control.seed import NewTopic
from klamm.control.topic_data import seed_startup
from klamm.kproto.messages.metadata import MetadataRequest, MetadataResponse
from klamm.launch.initial_topics import initial_seed
from klamm.launch.spec import ClusterSpec
from klamm.testing import Cluster, ClusterError
from klamm.testing.wire import WireClient
from tests.control.members import produce

SEED = """\
[[topics]]
name = "orders"
partitions = 2
config = { "cleanup.policy" = "compact" }
records = [
  { key = "é", value = { total = 5 }, partition = 1, headers = { source = "seed" } },
  { key = "gone", partition = 0, timestamp = 7 },
]

[[schemas]]
subject = "a/b"
file = "order.proto"

[[schemas]]
subject = "order"
schema = { type = "record", name = "Order", fields = [] }
"""


def versions(cluster, subject):
    with urlopen(f"{cluster.registry_url}/subjects/{subject}/versions") as response:
        return json.load(response)


@pytest.mark.parametrize("brokers", [1, 3])
def test_they_exist_once_after_each_start_and_reset(tmp_path, brokers):
    (tmp_path / "seed.toml").write_bytes(SEED.replace("\n", "\r\n").encode("utf-16"))
    (tmp_path / "order.proto").write_text('syntax = "proto3"; message Order {}')
    seeded = [(0, b"gone", None, ()), (1, "é".encode(), b'{"total":5}', (("source", b"seed"),))]
    options = {"seed": tmp_path / "seed.toml", "topics": {"empty": 3}, "registry": True, "data_dir": tmp_path / "data"}

    def check(cluster, *more):
        assert cluster.topics() == ["empty", "orders"]
        assert cluster.leader("empty", 2) > 0
        assert [(each.partition, *each[4:]) for each in cluster.records("orders")] == seeded
        assert [record.value for record in cluster.records("empty")] == list(more)
        assert versions(cluster, "a%2Fb") == versions(cluster, "order") == [1]

    with Cluster(brokers=brokers, **options) as cluster:
        check(cluster)
        produce(cluster, "empty", b"own")
    with Cluster(brokers=brokers, **options) as cluster:
        check(cluster, b"own")
        cluster.reset(allow=["earlier-data"])
        check(cluster)


def test_the_first_response_has_them(monkeypatch):
    port, responses, real_apply_seed = free_port(), [], seed_startup.apply_seed

    def ask():
        with WireClient(f"127.0.0.1:{port}") as client:
            request = MetadataRequest(topics=[MetadataRequest.MetadataRequestTopic(name="t")])
            responses.append(client.ask(request, 12, MetadataResponse))

    def has_request(context):
        yield
        return bool(context.broker.request_counts.by_key)

    async def apply_seed(seed, call, **options):
        early.start()
        while not await call.run_on_any_broker(has_request):
            pass
        await real_apply_seed(seed, call, **options)

    early = threading.Thread(target=ask)
    monkeypatch.setattr(seed_startup, "apply_seed", apply_seed)
    with Cluster(topics=["t:4"], config={"listeners": f"PLAINTEXT://127.0.0.1:{port}"}):
        early.join()
    assert len(responses[0].topics[0].partitions) == 4


@pytest.mark.parametrize(
    "environ",
    [
        {"KAFKA_CREATE_TOPICS": "a:2:1, b:1:1:compact,c,"},
        {"KAFKA_CREATE_TOPICS": '"a:2:1,b:1:1:compact,c"'},
        {"KAFKA_CREATE_TOPICS": "a:2:1;b:1:1:Compact;c", "KAFKA_CREATE_TOPICS_SEPARATOR": ";"},
        {"KAFKA_CREATE_TOPICS": "a:2:1\r\nb:1:1:compact\r\nc\r\n", "KAFKA_CREATE_TOPICS_SEPARATOR": r"$'\n'"},
    ],
)
def test_the_variable_of_the_images(environ):
    expected = [NewTopic("a", 2, 1), NewTopic("b", 1, 1, {"cleanup.policy": "compact"}), NewTopic("c", 9)]
    assert initial_seed(ClusterSpec(topics=["c:9"]), environ).topics == expected


@pytest.mark.parametrize("text", ["", "a:x", "a:0", "a:-1", "a:1:1:compact:x", "a b", ":3", "a:1e3"])
def test_invalid_topics(text):
    with pytest.raises(ValueError, match="topic must have the form NAME"):
        Cluster(topics=[text])


@pytest.mark.parametrize(
    ("content", "message"),
    [
        ("[[topic]]", "the file has the unknown key 'topic'; the keys are topics, schemas"),
        ("topics = ", "Invalid value"),
        ('{"topics": ["a"]}', "topic 1 must be a table"),
        ('{"topics": [{"partitions": 1}]}', "topic 1 needs a name"),
        ('{"topics": [{"name": "a", "partitions": true}]}', "partitions of topic 1 must be a number from 1"),
        ('{"topics": [{"name": "a"}, {"name": "a"}]}', "topic a is declared twice"),
        ('{"topics": [{"name": "a", "records": [{"val": 1}]}]}', "record 1 of a: expected an object"),
        (
            '[[topics]]\nname = "a"\nrecords = [{value = 1, timestamp = 2026-01-01}]',
            "record 1 of a: .timestamp. must be",
        ),
        ('{"topics": [{"name": "a", "records": [{"partition": 1}]}]}', "a record of a is for partition 1"),
        (
            '{"topics": [{"name": "a", "replication_factor": 3}]}',
            "cannot create the topic a: .*replication factor of 3",
        ),
        ('{"topics": [{"name": "a", "config": {"x": 1}}]}', "cannot create the topic a: Unknown topic config name: x"),
        ('{"schemas": [{"subject": "s"}]}', "schema 1 needs either a schema or a file"),
        ('{"schemas": [{"subject": "s", "file": "none.avsc"}]}', "No such file or directory: .*none.avsc"),
        ('{"schemas": [{"subject": "s", "schema": "{"}]}', "cannot register the schema of s: "),
    ],
)
def test_a_wrong_file_ends_the_start(tmp_path, content, message):
    (tmp_path / "seed").write_text(content)
    with pytest.raises(ClusterError, match=message):
        Cluster(seed=tmp_path / "seed", registry=True).start()


def test_schemas_need_the_registry(tmp_path):
    (tmp_path / "seed").write_text('{"schemas": [{"subject": "s", "schema": "\\"int\\""}]}')
    with pytest.raises(ClusterError, match="has schemas, which need --registry"):
        Cluster(seed=tmp_path / "seed").start()
