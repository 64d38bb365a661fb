"""Requests to a broker by id: when it is unknown, when its address changes, and after the channel is closed."""

from __future__ import annotations

import asyncio

import pytest

from klamm.client.channel import Channels
from klamm.kproto import errors
from klamm.kproto.errors import KafkaError
from klamm.kproto.formats.metadata_records import RegisterBrokerRecord
from klamm.kproto.messages.api_versions import ApiVersionsRequest, ApiVersionsResponse
from klamm.metadata.image.cluster import Endpoint
from klamm.metadata.image.image import EMPTY, MetadataDelta, MetadataImage
from klamm.runtime.clock import SystemClock
from klamm.runtime.network import TcpNetwork
from klamm.server.network.broker_channels import BrokerChannels, RestartedBrokers
from klamm.testing import Cluster

ASK = ApiVersionsRequest(client_software_name="x", client_software_version="1")


def at(cluster: Cluster) -> Endpoint:
    host, port = cluster.bootstrap_servers.split(":")
    return Endpoint("PLAINTEXT", host, int(port), 0)


async def test_a_connection_follows_its_broker() -> None:
    addresses: dict[int, Endpoint] = {}
    brokers = BrokerChannels(Channels(TcpNetwork(), SystemClock(asyncio.get_running_loop())), addresses.get)
    channel = brokers.open(1, "test", 5000.0)
    before = await asyncio.gather(channel.send(ASK).future(), return_exceptions=True)
    assert isinstance(before[0], KafkaError) and before[0].code == errors.BROKER_NOT_AVAILABLE
    with Cluster() as first, Cluster() as second:
        for cluster in (first, second):
            addresses[1] = at(cluster)
            assert isinstance(await channel.send(ASK).future(), ApiVersionsResponse)
            await asyncio.to_thread(cluster.stop)
    channel.close()
    closed = await asyncio.gather(channel.send(ASK).future(), return_exceptions=True)
    assert isinstance(closed[0], KafkaError) and closed[0].code == errors.NETWORK_EXCEPTION


async def test_a_request_to_a_broker_that_has_restarted() -> None:
    """The broker's previous process lost power, and never closed the connection."""
    received = asyncio.Semaphore(0)

    async def say_nothing(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        await reader.read(1)
        received.release()
        await reader.read()
        writer.close()

    def registered(image: MetadataImage, *broker_ids: int) -> tuple[MetadataDelta, MetadataImage]:
        delta = MetadataDelta(image)
        for broker_id in broker_ids:
            delta.apply(RegisterBrokerRecord(broker_id=broker_id, broker_epoch=image.offset + 2))
        return delta, delta.build(image.offset + 1, 1)

    async with await asyncio.start_server(say_nothing, "127.0.0.1", 0) as server:
        endpoint = Endpoint("PLAINTEXT", *server.sockets[0].getsockname(), 0)
        channels = Channels(TcpNetwork(), SystemClock(asyncio.get_running_loop()))
        brokers, restarts = BrokerChannels(channels, lambda _: endpoint), RestartedBrokers(channels)
        _, image = registered(EMPTY, 1, 2)
        open_channels = [brokers.open(broker_id, "test", 60_000.0, is_negotiating=False) for broker_id in (1, 2)]
        replies = [channel.send(ASK, 3) for channel in open_channels]
        async with asyncio.timeout(20):
            for _ in replies:
                await received.acquire()
        restarts.on_image(*registered(image, 2))
        assert [reply.is_resolved for reply in replies] == [False, True]
        with pytest.raises(KafkaError, match="the channel is closed"):
            replies[1].result()
        for channel in open_channels:
            channel.close()
