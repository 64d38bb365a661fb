"""JoinGroup: what old versions send in fields that are null in newer ones."""

from __future__ import annotations

import pytest

from klamm.kproto import errors
from tests.server.handlers.group_broker import GroupBroker
from tests.server.handlers.group_requests import join


@pytest.mark.parametrize(("version", "shown"), [(0, ""), (6, ""), (7, None), (9, None)])
async def test_no_protocol_name(version: int, shown: str | None) -> None:
    broker = GroupBroker({})
    assert (await broker.ask(version, join("g", "unknown"))).protocol_name == shown


async def test_no_protocol_name_after_waiting() -> None:
    """An old client's join fails while it waits, here because the broker stops being the coordinator."""
    broker = GroupBroker({})
    waiting = broker.call(3, join("g"))
    for index in range(3):
        broker.groups.on_resigned(index)
    answer = await broker.finish(3, waiting)
    assert (answer.error_code, answer.protocol_name) == (errors.NOT_COORDINATOR, "")


@pytest.mark.parametrize(("version", "expected"), [(0, 7000), (1, 9000)])
async def test_version_0_has_no_rebalance_timeout(version: int, expected: int) -> None:
    """The session timeout is used instead."""
    broker = GroupBroker({})
    await broker.ask(version, join("g", session=7000, rebalance=9000 if version else -1))
    shard = broker.groups.runtime.shard("g")
    assert shard.groups["g"].rebalance_timeout_ms == expected
