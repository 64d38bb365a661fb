"""A node with users and ACLs, and the credentials with which tests reach it."""

from __future__ import annotations

from base64 import b64encode
from contextlib import asynccontextmanager
from typing import Any

from klamm.kproto.messages.alter_user_scram_credentials import AlterUserScramCredentialsRequest
from klamm.kproto.messages.create_acls import CreateAclsRequest
from klamm.kproto.messages.create_topics import CreateTopicsRequest
from klamm.metadata.image.acls import ALL, ALLOW, LITERAL
from klamm.metadata.scram_keys import salted_password
from klamm.server.config.authorizer_settings import STANDARD_AUTHORIZER
from klamm.server.security.permissions import Resource, ResourceType
from tests.served_node import ServedNode, served_node
from tests.server.security.sasl_clients import SETTINGS, Client


def basic(name: str, password: str) -> dict[str, str]:
    return {"authorization": f"Basic {b64encode(f'{name}:{password}'.encode()).decode()}"}


async def add_scram_user(node: ServedNode, name: str, password: str) -> None:
    row = AlterUserScramCredentialsRequest.ScramCredentialUpsertion
    salted = salted_password(1, password, b"salt", 4096)
    change = row(name=name, mechanism=1, iterations=4096, salt=b"salt", salted_password=salted)
    request: Any = AlterUserScramCredentialsRequest(deletions=[], upsertions=[change])
    await node.node.broker.controller.send(request).future()


JSON = {"content-type": "application/json"}
ADMIN, ALICE = basic("admin", "secret") | JSON, basic("alice", "pw") | JSON
TOPIC = Resource(ResourceType.TOPIC, "t")


@asynccontextmanager
async def protected(**settings):
    """Run a secured node with a PLAINTEXT inter-broker listener before the client listener, and a record in `t`."""
    rules = {
        "authorizer.class.name": STANDARD_AUTHORIZER,
        "super.users": "User:admin;User:ANONYMOUS",
        "listeners": "PLAINTEXT://127.0.0.1:0,SASL_PLAINTEXT://127.0.0.1:0",
    }
    async with served_node("http", **SETTINGS | rules | settings) as node:
        await node.create("t")
        await node.produce("t", b"payroll")
        yield node


async def grant(node, operation, resource, permission=ALLOW, user="alice"):
    row = CreateAclsRequest.AclCreation(
        resource_type=resource.type, resource_name=resource.name, resource_pattern_type=LITERAL,
        principal=f"User:{user}", host="127.0.0.0/8", operation=operation, permission_type=permission,
    )  # fmt: skip
    assert (await node.ask(CreateAclsRequest(creations=[row]))).results[0].error_code == 0


RULES = {"authorizer.class.name": STANDARD_AUTHORIZER, "super.users": "User:admin"}


async def topic_for_alice(admin: Client) -> bytes:
    row = CreateTopicsRequest.CreatableTopic(
        name="t", num_partitions=1, replication_factor=1, assignments=[], configs=[]
    )
    topic_id: bytes = (await admin.ask(CreateTopicsRequest(topics=[row], timeout_ms=5000))).topics[0].topic_id
    rules = [
        CreateAclsRequest.AclCreation(
            resource_type=kind, resource_name=name, resource_pattern_type=LITERAL, principal="User:alice", host="*",
            operation=ALL, permission_type=ALLOW,
        ) for kind, name in ((ResourceType.TOPIC, "t"), (ResourceType.GROUP, "g"))
    ]  # fmt: skip
    assert [row.error_code for row in (await admin.ask(CreateAclsRequest(creations=rules))).results] == [0, 0]
    return topic_id
