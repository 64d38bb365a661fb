"""Seeds, topics and fault rules as plain data, and the client settings for kafka-python and aiokafka."""

from contextlib import closing

import pytest
from aiokafka import AIOKafkaProducer
from kafka import KafkaProducer

from klamm.launch.initial_topics import initial_seed
from klamm.launch.spec import ClusterSpec
from klamm.testing import Cluster
from tests.control.members import produce


@pytest.mark.parametrize("options", [{}, {"process": True, "brokers": 2}])
def test_plain_data(options):
    seed = {"topics": [{"name": "a", "records": [b"\xff", {"key": "k", "value": {"n": 1}}]}]}
    topics = {
        "b": 2,
        "c": {"config": {"cleanup.policy": "compact"}, "records": [{"key": "k"}, {"key": "k", "value": 1}]},
    }
    faults = [{"do": "error", "api": ["Produce"], "error": "NOT_ENOUGH_REPLICAS", "nth": [1, 2]}]
    with Cluster(seed=seed, topics=topics, faults=faults, **options) as cluster:
        for _ in range(2):
            assert [record.value for record in cluster.records("a")] == [b"\xff", b'{"n":1}']
            assert cluster.compact("c") == {"removed_records": 1}
            produce(cluster, "b", b"x", partition=1)
            assert cluster.wait(fault=1)["hits"] == 2
            cluster.reset()


def test_json_has_the_same_forms():
    spec = ClusterSpec.from_json(
        '{"topics": [{"name": "a"}, "b"], "seed": {"topics": []}, "faults": [{"do": "count"}]}'
    )
    spec.check()
    assert spec.topics == [{"name": "a"}, "b"]


def test_numbers_in_json_keep_their_digits():
    spec = ClusterSpec.from_json('{"topics": [{"name": "a", "records": [{"value": [1.10]}]}]}')
    assert initial_seed(spec, {}).records["a"][0].value == b"[1.10]"


@pytest.mark.parametrize(
    ("arguments", "message"),
    [
        ({"topics": {"t": {"cleanup.policy": "compact"}}}, "unknown key .cleanup.policy.*settings belong into config"),
        ({"topics": {"t": {"partitions": 0}}}, "partitions of topic 1 must be a number from 1"),
        ({"topics": {"t": {"records": [{"value": {1}}]}}}, "record 1 of t: value contains"),
        ({"seed": {"orders": []}}, "the seed has the unknown key .orders.; the keys are topics, schemas"),
        ({"seed": {"schemas": [{"subject": "s", "schema": "x"}]}}, "the seed has schemas, which need"),
        ({"faults": [{"do": "error", "topik": "t"}]}, "unknown key topik"),
    ],
)
def test_wrong_data(arguments, message):
    with pytest.raises(ValueError, match=message):
        Cluster(**arguments)


@pytest.mark.parametrize("secure", [None, "tls,scram,acl", "mtls,acl", "oauth"])
async def test_the_settings_of_python_clients(secure):
    async with Cluster(secure=secure, topics=["t"]) as cluster:
        with closing(KafkaProducer(**cluster.kafka_python_config)) as producer:
            producer.send("t", b"a").get(30)
        async with AIOKafkaProducer(**cluster.aiokafka_config) as producer:
            await producer.send_and_wait("t", b"b")
        assert len(cluster.records("t")) == 2
