"""`klamm.api.versions`: clients get the versions of an earlier release, and klamm's own requests all of them."""

from __future__ import annotations

import json
from urllib.request import Request, urlopen

import pytest
from confluent_kafka import Consumer, Producer

from klamm.client.blocking import Client
from klamm.client.sasl_login import SaslLogin
from klamm.kproto import apis, errors
from klamm.kproto.earlier_releases import CHANGES
from klamm.kproto.messages.api_versions import ApiVersionsRequest, ApiVersionsResponse
from klamm.kproto.messages.describe_cluster import DescribeClusterRequest, DescribeClusterResponse
from klamm.kproto.messages.metadata import MetadataRequest, MetadataResponse
from klamm.kproto.release import KAFKA_RELEASE
from klamm.server.config.broker_config import BrokerConfig
from klamm.server.config.values import ConfigError
from klamm.system import real_time
from klamm.testing import Cluster
from klamm.testing.wire import WireClient

GREETING = ApiVersionsRequest(client_software_name="a", client_software_version="1")


def limits(text: str) -> dict[int, int]:
    return dict(BrokerConfig.load(overrides={"klamm.api.versions": text}).version_limits or {})


def test_the_lowest_limit_counts() -> None:
    assert limits("") == {}
    assert limits("2.8") == limits("2.8.2") == limits("3.9, 2.8,Fetch=13")
    assert limits("3.9,fetch=11,ListGroups=none") == limits("3.9") | {apis.FETCH: 11, apis.LIST_GROUPS: -1}
    assert limits(KAFKA_RELEASE) == {key: api.high for key, api in apis.APIS.items()}
    major, minor = KAFKA_RELEASE.split(".")
    assert minor == "0" or f"{major}.{int(minor) - 1}" in CHANGES, "run `python -m compat.recording.api_versions`"


@pytest.mark.parametrize(
    ("text", "expected"),
    [
        ("2.0", "from 2.1 to"), ("2.9", "from 2.1 to"), ("Fetch", "such as Fetch=11"), ("Fetsh=4", "name of an API"),
        ("Vote=0", "name of an API"), ("Fetch=3", "from 4 to"), ("Fetch=99", "from 4 to"), ("Fetch=²", "from 4 to"),
        ("ApiVersions=none", "from 0 to"),
    ],
)  # fmt: skip
def test_an_invalid_entry_is_refused(text: str, expected: str) -> None:
    with pytest.raises(ConfigError, match=f"klamm.api.versions.*{expected}"):
        limits(text)


@pytest.mark.settings("klamm.api.versions")
@pytest.mark.parametrize(("release", "own_range"), [("2.3", []), ("2.7", [(apis.API_VERSIONS, 3)])])
def test_what_is_listed_and_refused(release: str, own_range: list[tuple[int, int]]) -> None:
    with Cluster(config={"klamm.api.versions": f"{release},Metadata=7"}) as cluster:
        with WireClient(cluster.bootstrap_servers) as client:
            refusal = client.ask(GREETING, 4, ApiVersionsResponse)
            assert refusal.error_code == errors.UNSUPPORTED_VERSION
            assert [(row.api_key, row.max_version) for row in refusal.api_keys] == own_range
            versions = client.versions()
            assert (versions[apis.METADATA], versions[apis.FETCH][0]) == ((0, 7), 4)
            assert apis.DESCRIBE_CLUSTER not in versions and apis.CONSUMER_GROUP_HEARTBEAT not in versions
            assert client.ask(MetadataRequest(topics=[]), 7, MetadataResponse).brokers
            with pytest.raises(ConnectionError):
                client.ask(MetadataRequest(topics=[]), 8, MetadataResponse)
        with WireClient(cluster.bootstrap_servers) as client, pytest.raises(ConnectionError):
            client.ask(DescribeClusterRequest(include_cluster_authorized_operations=False), 0, DescribeClusterResponse)


@pytest.mark.parametrize(("text", "is_listed"), [("4.0", True), ("3.9", False), ("Produce=11", False)])
def test_the_feature_of_newer_transactions_needs_their_versions(text: str, is_listed: bool) -> None:
    with Cluster(config={"klamm.api.versions": text}) as cluster, WireClient(cluster.bootstrap_servers) as client:
        features = client.ask(GREETING, 4, ApiVersionsResponse).finalized_features
        assert ("transaction.version" in [feature.name for feature in features]) == is_listed


def test_a_login_with_the_oldest_versions() -> None:
    with Cluster(secure="plain", config={"klamm.api.versions": "2.1"}) as cluster:
        config = cluster.client_config
        login = SaslLogin("PLAIN", config["sasl.username"], config["sasl.password"])
        with Client([cluster.bootstrap_servers], real_time, login=login) as client:
            assert client.metadata().brokers
        with WireClient(cluster.bootstrap_servers) as newer, pytest.raises(ConnectionError):
            newer.authenticate(login)


def test_nodes_services_and_controls_keep_all_versions() -> None:
    config = {"klamm.api.versions": "2.1", "offsets.topic.num.partitions": 3, "transaction.state.log.num.partitions": 3}
    with Cluster(brokers=3, rest=True, config=config) as cluster:
        cluster.create_topic("t", partitions=3)
        producer = Producer({**cluster.client_config, "transactional.id": "p"})
        producer.init_transactions(20)
        producer.begin_transaction()
        for partition in range(3):
            producer.produce("t", b"x", partition=partition)
        producer.commit_transaction(20)
        body = json.dumps({"records": [{"value": 1, "partition": index} for index in range(3)]}).encode()
        headers = {"Content-Type": "application/vnd.kafka.json.v2+json"}
        with urlopen(Request(f"{cluster.rest_url.split(',')[0]}/topics/t", body, headers), timeout=20) as response:
            assert [row["error_code"] for row in json.load(response)["offsets"]] == [None] * 3
        consumer = Consumer({**cluster.client_config, "group.id": "g", "auto.offset.reset": "earliest"})
        consumer.subscribe(["t"])
        assert len(consumer.consume(6, 20)) == 6
        consumer.close()
        assert len(cluster.records("t")) == 6
        cluster.reset()
        assert cluster.topics() == []
