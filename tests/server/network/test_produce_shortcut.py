"""The cost of Produce, and when the native path must decline. `tests/sim/shortcut.py` compares it with Python."""

from __future__ import annotations

import asyncio
import socket
import sys
from types import SimpleNamespace

import pytest

from klamm import native
from klamm.client.sasl_login import SaslLogin
from klamm.faults.rules import Rule, broker_rules
from klamm.kproto import compression, errors
from klamm.kproto.errors import KafkaError
from klamm.kproto.frame import SCRATCH_BYTES
from klamm.kproto.messages.alter_client_quotas import AlterClientQuotasRequest
from klamm.kproto.messages.produce import ProduceResponse
from klamm.log.partition.partition_log import LARGE_WRITE_BYTES
from klamm.server.config.authorizer_settings import STANDARD_AUTHORIZER
from klamm.server.network import listener
from klamm.server.network.injected_fault import set_rules
from tests.clock import frozen
from tests.server.network.produce_costs import bytecodes, request
from tests.server.read_events import Peer, plain_node
from tests.server.security.protected_node import RULES, topic_for_alice
from tests.server.security.sasl_clients import Client, broker

counted_here = pytest.mark.skipif(
    sys.version_info[:2] != (3, 11), reason="not applicable: the bounds are counted with Python 3.11"
)
ACLS = {"authorizer.class.name": STANDARD_AUTHORIZER, "allow.everyone.if.no.acl.found": "true"}


def test_the_log_writes_batches_from_the_scratch_buffer_at_once() -> None:
    """Larger batches are written later, from their own buffer."""
    assert SCRATCH_BYTES <= LARGE_WRITE_BYTES


BOUNDS = {
    (3, 1, compression.NONE, False): (195, 2500),
    (7, 1, compression.NONE, True): (195, 2800),
    (7, 12, compression.NONE, True): (195, 21200),
    (10, 1, compression.LZ4, False): (245, 2650),
    (13, 1, compression.SNAPPY, True): (450, 3100),
    (13, 1, compression.NONE, False): (195, 2600),
}
"""Bytecode limits with and without native code, by (version, partitions, codec, has a producer id)."""


@counted_here
async def test_produce_stays_cheap(tmp_path) -> None:
    async with plain_node(tmp_path / "data") as served:
        await served.create("t", 12)
        counts = {form: await bytecodes(served, *form) for form in BOUNDS}
    assert {form: count for form, count in counts.items() if count > BOUNDS[form][not native.IS_ON]} == {}


@pytest.mark.skipif(not native.IS_ON, reason="not applicable: only native code has a shortcut for ACLs")
async def test_acls_and_the_quota_of_another_client_cost_little() -> None:
    async with plain_node(None) as served:
        await served.create("t")
        plain = await bytecodes(served, 13)
    async with plain_node(None, **ACLS) as served:
        await served.create("t")
        row = AlterClientQuotasRequest.EntryData
        for client_id, is_slower in (("other", False), ("test", True)):
            quota = row(
                entity=[row.EntityData(entity_type="client-id", entity_name=client_id)],
                ops=[row.OpData(key="producer_byte_rate", value=1e9, remove=False)],
            )
            assert (await served.ask(AlterClientQuotasRequest(entries=[quota]))).entries[0].error_code == errors.NONE
            assert (await bytecodes(served, 13) > plain + 250) is is_slower


async def error_code(served, peer, version=13, partitions=1) -> int:
    (topic,) = (await peer.ask(request(served, partitions), version)).responses
    return topic.partition_responses[-1].error_code


def failing(target: str) -> list[Rule]:
    return broker_rules([f"api=Produce,do=error,error=NOT_ENOUGH_REPLICAS,{target}"])


@pytest.mark.skipif(not native.IS_ON, reason="not applicable: only native code has a shortcut for fault rules")
@pytest.mark.parametrize("version", [9, 13])
async def test_a_fault_rule_for_another_topic_costs_little(version) -> None:
    async with plain_node(None) as served:
        await served.create("t")
        plain = await bytecodes(served, version)
        set_rules(served.node.broker, failing("topic=other"))
        assert await bytecodes(served, version, request_count=30) < plain + 250


@pytest.mark.parametrize("version", [9, 13])
async def test_a_topic_that_rules_have_spared_gets_a_later_fault(version) -> None:
    async with plain_node(None) as served:
        await served.create("t", 2)
        peer = Peer(served)
        await error_code(served, peer, version, partitions=2)  # a log's first write never takes the shortcut
        for earlier in "topic=other", "topic=other", "partition=1", "topic=t,partition=1":
            set_rules(served.node.broker, failing(earlier))
            assert [await error_code(served, peer, version) for _ in range(30)] == [errors.NONE] * 30
            if "partition" not in earlier:
                set_rules(served.node.broker, failing("topic=t"))
            assert await error_code(served, peer, version, partitions=2) == errors.NOT_ENOUGH_REPLICAS


async def test_a_spared_topic_does_not_shield_another_in_its_request() -> None:
    async with plain_node(None) as served:
        await served.create("t")
        await served.create("other")
        peer, both = Peer(served), request(served)
        (spared,) = both.topic_data
        both.topic_data = [spared, type(spared)(name="other", partition_data=spared.partition_data)]
        await peer.ask(both, 9)  # a log's first write never takes the shortcut
        set_rules(served.node.broker, failing("topic=other"))
        assert [await error_code(served, peer, 9) for _ in range(30)] == [errors.NONE] * 30
        codes = {each.name: each.partition_responses[0].error_code for each in (await peer.ask(both, 9)).responses}
        assert codes == {"t": errors.NONE, "other": errors.NOT_ENOUGH_REPLICAS}


async def test_a_request_for_a_spared_topic_ends_the_stall_of_a_dropped_one() -> None:
    async with plain_node(None) as served:
        await served.create("t")
        set_rules(served.node.broker, broker_rules(["api=Produce,topic=other,do=drop"]))
        peer, dropped, stalled = Peer(served), request(served), served.node.broker.policies.faults.stalled
        assert [await error_code(served, peer, 9) for _ in range(30)] == [errors.NONE] * 30
        dropped.topic_data[0].name = "other"
        peer.send(peer.frame(dropped, 9))
        assert await error_code(served, peer, 9) == errors.NONE
        assert list(stalled.values()) == [{}]


@pytest.mark.settings("connections.max.reauth.ms")
async def test_a_sasl_session_ends_for_a_producer_too() -> None:
    async with broker(**RULES, **{"connections.max.reauth.ms": "60000"}) as node:
        client = Client(node, SaslLogin("PLAIN", "admin", "secret"))
        await topic_for_alice(client)
        produce = request(SimpleNamespace(node=node))
        for offset in range(3):
            assert (await client.ask(produce)).responses[0].partition_responses[0].base_offset == offset
        with frozen(node.clock) as clock:
            clock.advance(61_000)
            with pytest.raises(KafkaError):
                await client.ask(produce)


async def test_a_long_pipeline_leaves_time_for_others(monkeypatch) -> None:
    async with plain_node(None) as served:
        await served.create("t")
        peer, events = Peer(served), []
        peer.pause_reading, peer.resume_reading = lambda: events.append("pause"), lambda: events.append("resume")
        for _ in range(2):
            await peer.ask(request(served), 9)
        monkeypatch.setattr(listener, "MS_PER_TURN", 0)
        peer.send(peer.frame(request(served), 9) * 100)
        assert events == ["pause"]
        async with asyncio.timeout(30):
            while events == ["pause"]:
                await asyncio.sleep(0)
        assert served.node.broker.replicas.get("t", 0).high_watermark == 102


async def test_a_client_that_does_not_read_gets_its_responses_in_order(tmp_path) -> None:
    """The socket fills long before the end, so responses are partly sent and wait in the transport."""
    total = 12_000
    async with plain_node(tmp_path / "data") as served:
        await served.create("t", 12)
        host, _, port = served.node.bootstrap_servers.rpartition(":")
        own = socket.socket()
        own.setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, 4096)
        own.connect((host, int(port)))
        reader, writer = await asyncio.open_connection(sock=own)
        writer.transport.pause_reading()
        frame, log = Peer(served).frame(request(served, size=1), 9), served.node.broker.replicas.get("t", 0).log
        writer.write(frame)
        async with asyncio.timeout(60):
            while not log.log_end_offset:
                await asyncio.sleep(0.01)
            (connection,) = (each for _, each in served.node.broker.listeners.connections() if 0 in each.known_headers)
            connection.transport.get_extra_info("socket").setsockopt(socket.SOL_SOCKET, socket.SO_SNDBUF, 4096)
            writer.write(frame * (total - 1))
            while log.log_end_offset < total // 2:
                await asyncio.sleep(0.01)
            assert connection.unsent_bytes or sys.platform != "linux"
            writer.transport.resume_reading()
            for offset in range(total):
                data = await reader.readexactly(int.from_bytes(await reader.readexactly(4)))
                assert ProduceResponse.decode(data[5:], 9).responses[0].partition_responses[0].base_offset == offset
        writer.close()
