"""Clusters that ask for TLS or a password, with an unmodified client."""

from __future__ import annotations

import ssl
import tempfile
import time
from pathlib import Path

import pytest
from confluent_kafka import Consumer, Producer, TopicPartition

from klamm.kproto.errors import ProtocolError
from klamm.kproto.messages.header import RequestHeader
from klamm.kproto.messages.metadata import MetadataRequest, MetadataResponse
from klamm.kproto.messages.produce import ProduceRequest
from klamm.kproto.record_encoding import Record
from klamm.kproto.records import build_batch
from klamm.testing import Cluster, ClusterError
from klamm.testing.wire import WireClient


@pytest.mark.parametrize(
    ("secure", "brokers"), [("scram", 1), ("tls,plain,acl", 1), ("mtls", 1), ("oauth", 1), ("tls,scram,acl", 2)]
)
def test_clients_need_what_the_cluster_asks_for(secure: str, brokers: int) -> None:
    with Cluster(secure=secure, brokers=brokers) as cluster:
        cluster.create_topic("t")
        producer = Producer(cluster.client_config)
        producer.produce("t", b"value")
        assert producer.flush(20) == 0
        consumer = Consumer(
            {**cluster.client_config, "group.id": "g", "auto.offset.reset": "earliest", "fetch.wait.max.ms": 10}
        )
        consumer.subscribe(["t"])
        message = consumer.poll(20)
        assert message is not None and message.value() == b"value"
        consumer.close()
        with pytest.raises((OSError, ProtocolError)), WireClient(cluster.nodes[1].bootstrap_servers) as stranger:
            stranger.ask(MetadataRequest(topics=[]), 12, MetadataResponse)
        cluster.reset()
        assert cluster.topics() == []


def test_an_open_cluster_has_the_same_properties() -> None:
    with Cluster() as cluster:
        assert cluster.client_config == {"bootstrap.servers": cluster.bootstrap_servers}
        assert cluster.client_properties == f"bootstrap.servers={cluster.bootstrap_servers}\n"


def test_what_is_refused() -> None:
    with pytest.raises(ValueError, match="secure: 'kerberos'"):
        Cluster(secure="kerberos")


def test_a_cluster_that_does_not_start_leaves_no_files(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(tempfile, "tempdir", str(tmp_path))
    with Cluster(secure="tls"):
        assert list(tmp_path.iterdir())
    with pytest.raises(ClusterError):
        Cluster(secure="tls", config={"unknown": "1"}).start()
    assert not list(tmp_path.iterdir())


def test_records_without_acknowledgement_are_kept_when_the_client_closes() -> None:
    with Cluster(secure="tls") as cluster:
        cluster.create_topic("t")
        trusted = ssl.create_default_context(cafile=cluster.client_config["ssl.ca.location"])
        with WireClient(cluster.bootstrap_servers, tls=trusted) as client:
            client.ask(MetadataRequest(topics=[]), 12, MetadataResponse)  # reads the session tickets, too
            data = ProduceRequest.TopicProduceData
            rows = [data.PartitionProduceData(index=0, records=build_batch([Record(0, 1, None, b"value")]))]
            request = ProduceRequest(acks=0, timeout_ms=1000, topic_data=[data(name="t", partition_data=rows)])
            header = RequestHeader(request_api_key=0, request_api_version=9, correlation_id=1, client_id=None)
            frame = header.encode(2) + request.encode(9)
            client._socket.sendall((len(frame).to_bytes(4, "big") + frame) * 5000)
        consumer = Consumer({**cluster.client_config, "group.id": "g"})
        end, deadline = 0, time.monotonic() + 10
        while end < 5000 and time.monotonic() < deadline:
            _, end = consumer.get_watermark_offsets(TopicPartition("t", 0), timeout=10)
        consumer.close()
        assert end == 5000
