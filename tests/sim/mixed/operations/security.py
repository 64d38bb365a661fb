"""Changes and reads ACLs, users, quotas and delegation tokens, and checks that the ACLs deny what they should."""

from klamm.kproto.message_summary import TopicNames, errors_in
from klamm.kproto.records import Record, build_batch
from tests.sim.checks.history import Violation
from tests.sim.mixed.choices import RESTRICTED_USERS
from tests.sim.mixed.operations.table import operation, partitions
from tests.sim.mixed.worker import DENIALS, TIMEOUT_MS, UNKNOWN_TOPIC, request

_TOPIC, _GROUP = 2, 3
_LITERAL, _READ, _ALLOW = 3, 3, 3
_SCRAM_SHA_256 = 1
_TOKEN_ERRORS = ("DELEGATION_TOKEN_NOT_FOUND", "DELEGATION_TOKEN_EXPIRED")


def users(world):
    return list(RESTRICTED_USERS) if "security" in world.choices.families else []


def grants(world):
    """Return the possible ACLs, as (user, resource type). Each allows reading topic a, or all groups."""
    return [(user, resource_type) for user in users(world) for resource_type in (_TOPIC, _GROUP)]


def _acl_filter(grant):
    user, resource_type = grant
    return {
        "resource_type_filter": resource_type,
        "resource_name_filter": "a" if resource_type == _TOPIC else "*",
        "pattern_type_filter": _LITERAL,
        "principal_filter": f"User:{user}",
        "host_filter": "*",
        "operation": _READ,
        "permission_type": _ALLOW,
    }


@operation("CreateAcls", on=grants, weight=2)
async def create_acl(worker, grant):
    acl = {name.removesuffix("_filter"): value for name, value in _acl_filter(grant).items()}
    acl["resource_pattern_type"] = acl.pop("pattern_type")
    with worker.model.writing({("security", "acl", *grant): True}):
        await worker.ask_any(request("CreateAcls", creations=[acl]))


@operation("DeleteAcls", on=grants)
async def delete_acl(worker, grant):
    with worker.model.writing({("security", "acl", *grant): None}):
        await worker.ask_any(request("DeleteAcls", filters=[_acl_filter(grant)]))


@operation("DescribeAcls", on=grants, is_read=True)
async def describe_acl(worker, grant):
    began = worker.model.tick()
    response = await worker.read_metadata(request("DescribeAcls", **_acl_filter(grant)))
    worker.model.check(("security", "acl", *grant), True if response.resources else None, began)


@operation("Metadata", "FindCoordinator", on=grants, is_read=True)
async def use_acl(worker, grant):
    """Check that a user is denied if and only if the ACL is missing."""
    user, resource_type = grant
    if resource_type == _TOPIC:
        message = request("Metadata", topics=[{"name": "a"}], allow_auto_topic_creation=False)
    else:
        message = request("FindCoordinator", key_type=0, coordinator_keys=["plain"])
    began = worker.model.tick()
    expected = [*DENIALS, *UNKNOWN_TOPIC, "LEADER_NOT_AVAILABLE", "COORDINATOR_NOT_AVAILABLE"]
    response = await worker.world.restricted[user].read_metadata(message, expected=expected)
    is_denied = any(name in DENIALS for name, _, _ in errors_in(response, TopicNames()))
    worker.model.check(("security", "acl", *grant), None if is_denied else True, began)


def secured_partitions(world):
    return partitions(world) if users(world) else []


@operation("Produce", "DeleteRecords", "DeleteTopics", "InitProducerId", on=secured_partitions)
async def write_without_permission(worker, partition):
    """Try what no ACL allows. The model is not told, so it also fails if a denied request has had an effect."""
    batch = build_batch([Record(0, worker.model.time_ms, b"denied", b"denied", (("number", b"0"),))])
    data = [{"topic_id": partition.topic_id, "partition_data": [{"index": partition.index, "records": batch}]}]
    deletion = [{"name": partition.topic, "partitions": [{"partition_index": partition.index, "offset": -1}]}]
    messages = [
        request("Produce", acks=-1, timeout_ms=TIMEOUT_MS, topic_data=data),
        request("DeleteRecords", topics=deletion, timeout_ms=TIMEOUT_MS),
        request("DeleteTopics", 5, topic_names=[partition.topic], timeout_ms=TIMEOUT_MS),
        request("InitProducerId", transactional_id="denied", transaction_timeout_ms=1000),
    ]
    message = worker.draw.choice(messages)
    client = worker.world.restricted[worker.draw.choice(RESTRICTED_USERS)]
    # A controller that has just started cannot authorize a forwarded request until it has read the ACLs.
    transient = ["UNKNOWN_SERVER_ERROR"] if message[0] == "DeleteTopics" else []
    await client.ask(worker.leader(partition), message, transient=transient)
    raise Violation(f"{client.name} may send {message[0]} without an ACL")


@operation("AlterUserScramCredentials", on=users)
async def alter_user(worker, user):
    row = {"name": user, "mechanism": _SCRAM_SHA_256}
    iterations = worker.draw.choice((None, 4096, 5000, 6000))
    if iterations is None:
        message = request("AlterUserScramCredentials", deletions=[row], upsertions=[])
    else:
        row |= {"iterations": iterations, "salt": b"salt", "salted_password": bytes(32)}
        message = request("AlterUserScramCredentials", deletions=[], upsertions=[row])
    with worker.model.writing({("security", "user", user): iterations}):
        await worker.ask_any(message, refusals=["RESOURCE_NOT_FOUND"])


@operation("DescribeUserScramCredentials", on=users, is_read=True)
async def describe_user(worker, user):
    began = worker.model.tick()
    response = await worker.read_metadata(request("DescribeUserScramCredentials", users=None))
    found = {row.user: row.credential_infos[0].iterations for row in response.results}
    worker.model.check(("security", "user", user), found.get(user), began)


@operation("AlterClientQuotas")
async def alter_quota(worker, _):
    """Throttle the first worker's writes."""
    rate = worker.draw.choice((None, 1000.0, 1e6))
    change = {"key": "producer_byte_rate", "value": rate or 0.0, "remove": rate is None}
    entry = {"entity": [{"entity_type": "client-id", "entity_name": "w0"}], "ops": [change]}
    with worker.model.writing({("security", "quota"): rate}):
        await worker.ask_any(request("AlterClientQuotas", entries=[entry], validate_only=False))


@operation("DescribeClientQuotas", is_read=True)
async def describe_quota(worker, _):
    began = worker.model.tick()
    response = await worker.read_metadata(request("DescribeClientQuotas", components=[], strict=False))
    rate = response.entries[0].values[0].value if response.entries else None
    worker.model.check(("security", "quota"), rate, began)


def tokens(world):
    return world.model.tokens[-3:]


@operation("CreateDelegationToken")
async def create_token(worker, _):
    began = worker.model.tick()
    message = request("CreateDelegationToken", 2, renewers=[], max_lifetime_ms=-1)
    hmac = bytes((await worker.world.logged_in.ask_any(message)).hmac).hex()
    with worker.model.writing({("security", "token", hmac): True}, began=began):
        worker.model.tokens.append(hmac)


@operation("RenewDelegationToken", on=tokens)
async def renew_token(worker, hmac):
    message = request("RenewDelegationToken", hmac=bytes.fromhex(hmac), renew_period_ms=-1)
    await worker.world.logged_in.ask_any(message, refusals=_TOKEN_ERRORS)


@operation("ExpireDelegationToken", on=tokens)
async def expire_token(worker, hmac):
    message = request("ExpireDelegationToken", hmac=bytes.fromhex(hmac), expiry_time_period_ms=-1)
    with worker.model.writing({("security", "token", hmac): None}):
        await worker.world.logged_in.ask_any(message, refusals=_TOKEN_ERRORS)


@operation("DescribeDelegationToken", on=tokens, is_read=True)
async def describe_token(worker, hmac):
    began = worker.model.tick()
    response = await worker.world.logged_in.read_metadata(request("DescribeDelegationToken", owners=None))
    listed = {bytes(row.hmac).hex(): True for row in response.tokens}
    worker.model.check(("security", "token", hmac), listed.get(hmac), began)


@operation("expire_sessions", "expire_tokens", weight=0.5)
async def expire_logins(worker, _):
    if worker.chance(0.5):
        await worker.control("expire_sessions")
        return
    with worker.model.writing({("security", "token", ...): None}, is_certain=False):
        await worker.control("expire_tokens")
