"""A startup that waits for other nodes logs the reason."""

from __future__ import annotations

import asyncio
import logging

import pytest

from klamm.log.disk.memory_disk import MemoryDisk
from klamm.server.config.broker_config import BrokerConfig
from klamm.server.node import Node
from klamm.server.start_watch import no_leader
from tests.clock import FakeClock


async def test_a_controller_without_a_quorum(caplog: pytest.LogCaptureFixture) -> None:
    clock = FakeClock()
    settings = {
        "process.roles": "broker,controller",
        "node.id": "1",
        "listeners": "PLAINTEXT://127.0.0.1:0,CONTROLLER://127.0.0.1:0",
        "controller.listener.names": "CONTROLLER",
        "controller.quorum.bootstrap.servers": "127.0.0.1:1",  # no listener
    }
    node = Node(BrokerConfig.load(profile="test", overrides=settings), disk=MemoryDisk(), clock=clock)
    starting = asyncio.ensure_future(node.start())
    with caplog.at_level(logging.WARNING):
        while not any("still starting" in record.message for record in caplog.records):
            assert not starting.done()
            clock.advance(1000)
            await asyncio.sleep(0)
    starting.cancel()
    with pytest.raises(asyncio.CancelledError):
        await starting
    (message,) = {record.getMessage() for record in caplog.records if "still starting" in record.message}
    assert "127.0.0.1:1" in message
    assert "klamm format" in message


def test_one_of_several_voters_is_not_told_to_format() -> None:
    settings = {"listeners": "PLAINTEXT://127.0.0.1:0", "controller.quorum.bootstrap.servers": "127.0.0.1:1"}
    message = no_leader(BrokerConfig.load(profile="test", overrides=settings), [1, 2, 3])
    assert "a majority of the controllers 1, 2, 3 must be running" in message and "format" not in message
