"""`WireClient`: version negotiation, and peers that are not Kafka brokers."""

from __future__ import annotations

import socket
import threading

import pytest

from klamm.client.wire_client import WireClient
from klamm.kproto import errors
from klamm.kproto.errors import KafkaError, ProtocolError
from klamm.kproto.messages.delete_topics import DeleteTopicsRequest, DeleteTopicsResponse
from klamm.kproto.messages.metadata import MetadataRequest, MetadataResponse
from tests.cli.fake_broker import FakeBroker


def metadata(_request: object, _version: int) -> MetadataResponse:
    return MetadataResponse(brokers=[], topics=[])


@pytest.mark.parametrize(("api_versions", "versions", "used"), [((0, 4), (0, 99), 13), ((0, 2), (0, 5), 5)])
def test_the_newest_common_version_is_used(api_versions: tuple, versions: tuple, used: int) -> None:
    with FakeBroker({18: api_versions, 3: versions}, metadata) as broker, WireClient(broker.address) as client:
        client.ask_newest(MetadataRequest(topics=[]), MetadataResponse)
        assert [version for _, version in broker.requests] == [used]


def test_an_api_that_the_broker_lacks_is_refused_before_it_is_sent() -> None:
    with FakeBroker({18: (0, 4), 3: (0, 12)}, metadata) as broker, WireClient(broker.address) as client:
        with pytest.raises(KafkaError, match="DeleteTopics") as refused:
            client.ask_newest(DeleteTopicsRequest(timeout_ms=1), DeleteTopicsResponse)
        assert refused.value.code == errors.UNSUPPORTED_VERSION
        assert broker.requests == []


def test_another_protocol_is_recognized_by_its_first_bytes() -> None:
    with socket.create_server(("127.0.0.1", 0)) as listener:
        held = []

        def serve() -> None:
            connection, _ = listener.accept()
            held.append(connection)  # stays open: the client must not wait for the 1.2 GB that "HTTP" announces
            connection.recv(100)
            connection.sendall(b"HTTP/1.1 400 Bad Request\r\n\r\n")

        thread = threading.Thread(target=serve)
        thread.start()
        with (
            WireClient(f"127.0.0.1:{listener.getsockname()[1]}", 10) as client,
            pytest.raises(ProtocolError, match="correlation id"),
        ):
            client.versions()
        thread.join()
        held[0].close()


@pytest.mark.parametrize(
    ("sent", "message"), [(b"", "closed the connection; it may require TLS$"), (b"\0", "closed the connection$")]
)
def test_tls_is_suggested_only_if_the_broker_closes_without_a_byte(sent: bytes, message: str) -> None:
    with socket.create_server(("127.0.0.1", 0)) as listener:
        client = WireClient(f"127.0.0.1:{listener.getsockname()[1]}")
        with client, listener.accept()[0] as peer:
            peer.sendall(sent)
            peer.shutdown(socket.SHUT_WR)
            with pytest.raises(ConnectionResetError, match=message):
                client.versions()
