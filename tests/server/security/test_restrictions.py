"""Runs the table in compat/features/security/restrictions.py, which Kafka passes, against an in-process node."""

from __future__ import annotations

import asyncio

import pytest

from compat.features.security.restricted import Restricted
from compat.harness.ports import free_port
from klamm.launch.spec import ClusterSpec
from tests.served_node import started_node


@pytest.mark.posix("under Wine, some of its TLS clients are refused for an unknown reason")
@pytest.mark.parametrize("is_alone", [True, False], ids=["alone", "prefixed"])
def test_clients_are_refused_and_served_as_by_kafka(credentials, is_alone):
    restricted = Restricted(credentials, free_port(), free_port(), is_alone=is_alone)
    environ = {"KAFKA_OPTS": " ".join(restricted.java_options)}

    async def run():
        async with started_node(ClusterSpec(settings=restricted.settings), **environ):
            return await asyncio.to_thread(restricted.differences)

    count, differences = asyncio.run(run())
    assert count > 30
    assert differences == []
