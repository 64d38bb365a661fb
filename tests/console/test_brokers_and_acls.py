"""The API of the pages for brokers and ACLs."""

from __future__ import annotations

import asyncio
import json
from typing import Any

from klamm.client.configs import BROKER, alter_configs
from klamm.console.cluster import Cluster
from klamm.runtime.reply import Reply
from tests.console.running import Console
from tests.served_node import ServedNode
from tests.server.security.protected_node import ADMIN, ALICE, protected

READ = {"resource_type": "TOPIC", "name": "orders", "principal": "User:alice", "operation": "READ"}


async def ask(node: ServedNode, path: str, body: Any = None, user: dict[str, str] = ADMIN) -> tuple[int, Any]:
    response = await node.http("GET" if body is None else "POST", f"/api/{path}", body, user, "console")
    return response.status, json.loads(response.body) if response.body[:1] == b"{" else response.body.decode()


def test_without_an_authorizer(console: Console) -> None:
    assert console.get("acls")["enabled"] is False
    for path in ("acls", "acls/delete"):
        status, message = console.refusal(path, acls=[READ])
        assert (status, "no authorizer" in message) == (409, True)


def test_acls() -> None:
    async def run() -> None:
        async with protected() as node:

            async def names(query: str = "") -> list[str]:
                return [acl["name"] for acl in (await ask(node, f"acls?{query}"))[1]["acls"]]

            others = [
                {"name": "ord", "pattern_type": "prefixed", "principal": "User:bob"},
                {"name": "*", "principal": "User:*", "permission": "DENY", "host": "10.0.0.1"},
                {"name": "readers", "resource_type": "GROUP"},
            ]
            for _ in range(2):
                assert (await ask(node, "acls", {"acls": [READ, *(READ | other for other in others)]}))[0] == 200
            assert await names() == ["readers", "*", "ord", "orders"]
            assert await names("name=orders-eu") == ["*", "ord"]
            assert await names("principal=ALICE&resource_type=TOPIC") == ["*", "orders"]
            assert await names("offset=1&limit=2") == ["*", "ord"]
            for invalid in ({"operation": "ANY"}, {"name": None}, {"principal": "alice"}, {"hosts": "*"}, {"host": 1}):
                for path in ("acls", "acls/delete"):
                    assert (await ask(node, path, {"acls": [READ, READ | invalid]}))[0] == 400, invalid
            for count in (1, 0):
                assert len((await ask(node, "acls/delete", {"acls": [READ]}))[1]["acls"]) == count
                assert await names() == ["readers", "*", "ord"]

    asyncio.run(run())


def test_only_administrators_get_in() -> None:
    async def run() -> None:
        async with protected() as node:
            alter = {"acls": [{"resource_type": "CLUSTER", "principal": "User:alice", "operation": "ALTER"}]}
            requests = [("acls", None), ("brokers", None), ("broker/settings?id=1", None), ("acls", {"acls": [READ]})]
            for path, body in [*requests, ("acls", alter), ("acls/delete", alter)]:
                assert (await ask(node, path, body, ALICE))[0] == 403
            await ask(node, "acls", alter)
            for path, body in requests:
                assert (await ask(node, path, body, ALICE))[0] == 200
            assert (await ask(node, "acls", None, ALICE))[1]["user"] == "User:alice"
            # Records need their own permission, also in polls.
            assert (await ask(node, "transactions?topic=t&partition=0&offsets=0", None, ALICE))[0] == 403
            poll = (await ask(node, "polls", {"path": "/api/records/stream?topic=t"}, ALICE))[1]
            events = poll["events"]
            while not poll["done"]:
                poll = (await ask(node, "polls/next", poll, ALICE))[1]
                events += poll["events"]
            assert "TOPIC_AUTHORIZATION_FAILED" in events and "payroll" not in events

    asyncio.run(run())


def test_a_password_in_a_public_setting_is_hidden() -> None:
    async def run() -> None:
        async with protected(**{"broker.rack": "https://app:LEAK@host"}) as node:
            page = (await ask(node, f"broker/settings?id={node.node.node_id}"))[1]
            assert "https://app:<hidden>@host" in str(page) and "LEAK" not in str(page)

    asyncio.run(run())


def test_a_broker_and_the_sources_of_its_settings() -> None:
    async def run() -> None:
        async with protected(**{"broker.rack": "east", "message.max.bytes": "1000"}) as node:
            page = (await ask(node, "brokers"))[1]
            (row,) = page["nodes"]
            assert (page["controller"], page.get("incomplete")) == (row["id"], None)
            assert (row["roles"], row["state"], row["rack"]) == (["broker", "controller"], "up", "east")
            assert row["leaders"] == row["replicas"] == page["partitions"] > 0 < row["size"]
            assert node.node.bootstrap_servers in row["listeners"].values()

            broker = node.node.broker
            change = Cluster(broker, "klamm-console").run(alter_configs(BROKER, "", [("message.max.bytes", "2000")]))
            if isinstance(changing := broker.runtime.steps.begin(change), Reply):
                await changing.future()
            await node.create("after-the-change")
            rows = {each["name"]: each for each in (await ask(node, f"broker/settings?id={row['id']}"))[1]["settings"]}
            changed = rows["message.max.bytes"]
            assert [(each["value"], each["source"]) for each in (changed, *changed["overrides"])] == [
                ("2000", "DYNAMIC_DEFAULT_BROKER_CONFIG"),
                ("1000", "STATIC_BROKER_CONFIG"),
                ("1048588", "DEFAULT_CONFIG"),
            ]
            assert any(each["secret"] and each["source"] == "STATIC_BROKER_CONFIG" for each in rows.values())
            assert "user_alice" not in json.dumps(rows)

    asyncio.run(run())
