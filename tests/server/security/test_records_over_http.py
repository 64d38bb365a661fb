"""Records sent through the REST API and the console are subject to the user's Kafka ACLs and quotas."""

import asyncio
import json
from contextlib import asynccontextmanager

import pytest

from klamm.kproto.messages.alter_client_quotas import AlterClientQuotasRequest
from klamm.kproto.messages.alter_user_scram_credentials import AlterUserScramCredentialsRequest
from klamm.metadata.image.acls import ALL, DENY
from klamm.server.network.broker_channels import BrokerChannels
from klamm.server.security.permissions import CLUSTER, Operation, Resource, ResourceType
from tests.server.security.protected_node import ADMIN, ALICE, TOPIC, add_scram_user, basic, grant, protected

READS = {
    "rest": "/topics/t/records",
    "page": "/api/records?topic=t",
    "one": "/api/record?topic=t&partition=0&offset=0",
    "stream": "/api/records/stream?topic=t",
    "export": "/api/export?topic=t&format=jsonl",
}
WRITES = {
    "rest": ("/topics/t", {"records": [{"value": "v"}]}),
    "partition": ("/topics/t/partitions/0", {"records": [{"value": "v"}]}),
    "console": ("/api/records", {"topic": "t", "value": "v"}),
}


async def readable(node, user):
    return {name for name, path in READS.items() if b"payroll" in (await node.http("GET", path, headers=user)).body}


async def writable(node, user):
    return {name for name, (path, body) in WRITES.items() if (await node.http("POST", path, body, user)).status == 200}


def end_offset(node):
    return node.node.log_dirs.get("t", 0).log_end_offset


@pytest.mark.parametrize("is_led_by_another", [False, True])
async def test_acls_of_the_topic(monkeypatch, is_led_by_another):
    if is_led_by_another:
        monkeypatch.setattr(BrokerChannels, "local", lambda *_: None)
    async with protected() as node:
        assert (await readable(node, ADMIN), await readable(node, {})) == (set(READS), set())
        await grant(node, Operation.READ, TOPIC)
        assert (await readable(node, ALICE), await writable(node, ALICE)) == ({"rest"}, set())
        await grant(node, Operation.ALTER, CLUSTER)
        assert (await readable(node, ALICE), await writable(node, ALICE)) == (set(READS), set())
        await grant(node, Operation.WRITE, TOPIC)
        assert await writable(node, ALICE) == set(WRITES)
        await grant(node, ALL, TOPIC, DENY)
        assert (await readable(node, ALICE), await writable(node, ALICE)) == (set(), set())
        assert end_offset(node) == 1 + len(WRITES)
        statuses = {name: (await node.http("GET", path, headers=ALICE)).status for name, path in READS.items()}
        assert statuses == dict.fromkeys(READS, 403) | {"stream": 200}, "a stream of events ends with its error"


async def test_the_console_has_the_rights_of_the_registry():
    schemas, schema = Resource(ResourceType.TOPIC, "_schemas"), {"schema": '"int"'}
    async with protected() as node:

        async def statuses():
            read = await node.http("GET", "/api/registry/subjects", headers=ALICE)
            return read.status, (await node.http("POST", "/api/registry/subjects/s/versions", schema, ALICE)).status

        await grant(node, Operation.ALTER, CLUSTER)
        assert await statuses() == (403, 403)
        await grant(node, Operation.READ, schemas)
        assert await statuses() == (200, 403)
        await grant(node, Operation.WRITE, schemas)
        assert await statuses() == (200, 200)


@asynccontextmanager
async def opened(node, target, user, until):
    """Send a request, and return the reader once the response has arrived up to the bytes `until`."""
    reader, writer = await asyncio.open_connection("127.0.0.1", int(node.addresses["rest"].rpartition(":")[2]))
    writer.write(f"GET {target} HTTP/1.1\r\nhost: localhost\r\nauthorization: {user['authorization']}\r\n\r\n".encode())
    try:
        await reader.readuntil(until)
        yield reader
    finally:
        writer.close()


@pytest.mark.parametrize(
    ("target", "denied"),
    [
        ("/topics/t/records?follow=1", TOPIC),
        ("/api/records/stream?topic=t&follow=1", TOPIC),
        ("/api/records/stream?topic=t&follow=1", CLUSTER),
        ("/topics/t/records?follow=1", None),
    ],
)
async def test_an_open_stream_ends_with_the_right_or_the_user(target, denied):
    async with protected() as node:
        await add_scram_user(node, "bob", "pw")
        await grant(node, Operation.READ, TOPIC, user="bob")
        await grant(node, Operation.ALTER, CLUSTER, user="bob")
        async with (
            opened(node, target, basic("bob", "pw"), b"payroll") as bob,
            opened(node, target, ADMIN, b"payroll") as admin,
        ):
            if denied is None:
                deletion = AlterUserScramCredentialsRequest.ScramCredentialDeletion(name="bob", mechanism=1)
                await node.ask(AlterUserScramCredentialsRequest(deletions=[deletion], upsertions=[]))
            else:
                await grant(node, ALL, denied, DENY, "bob")
            await node.produce("t", b"later")
            rest = await bob.read()
            assert b'"error"' in rest and b"later" not in rest
            await admin.readuntil(b"later")


async def test_a_stream_ends_when_kafka_clients_must_authenticate_again():
    async with protected(**{"connections.max.reauth.ms": "1"}) as node:
        response = await node.http("GET", "/topics/t/records?follow=1", headers=ADMIN)
        assert "connections.max.reauth.ms" in json.loads(response.body.splitlines()[-1])["error"]


async def test_the_activity_has_only_records_that_the_user_may_read():
    async with protected() as node:
        await node.create("u")
        await grant(node, Operation.ALTER, CLUSTER)
        await grant(node, Operation.READ, Resource(ResourceType.TOPIC, "u"))
        async with opened(node, "/api/activity", ALICE, b"ready") as stream:
            await node.produce("t", b"payroll")
            await node.produce("u", b"public")
            assert b"payroll" not in await stream.readuntil(b"public")


@pytest.mark.parametrize(
    ("key", "method", "target", "body"),
    [
        *(("producer_byte_rate", "POST", *request) for request in WRITES.values()),
        *(("consumer_byte_rate", "GET", path, None) for path in READS.values()),
    ],
)
async def test_quotas(monkeypatch, key, method, target, body):
    async with protected(**{"super.users": "User:admin;User:alice;User:ANONYMOUS", "klamm.lenient": "false"}) as node:
        row = AlterClientQuotasRequest.EntryData
        entry = row(
            entity=[row.EntityData(entity_type="user", entity_name="alice")], ops=[row.OpData(key=key, value=1)]
        )
        assert (await node.ask(AlterClientQuotasRequest(entries=[entry]))).entries[0].error_code == 0
        waits = []
        monkeypatch.setattr("klamm.server.cluster_client.ClusterClient.delay", lambda _, ms: waits.append(ms))
        assert (await node.http(method, target, body, ADMIN)).status == 200
        assert waits == []
        response = await node.http(method, target, body, ALICE)
        assert response.status == 200 and (method == "POST" or b"payroll" in response.body)
        assert max(waits) > 30_000, "a batch has more than 60 bytes"


async def test_a_new_topic_takes_records_also_without_leniency():
    async with protected(**{"klamm.lenient": "false"}) as node:
        response = await node.http("POST", "/topics/new", {"records": [{"value": "v"}]}, ADMIN)
        assert json.loads(response.body)["offsets"][0]["offset"] == 0
