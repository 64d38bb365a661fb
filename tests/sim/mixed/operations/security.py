"""Changes and reads ACLs, users, quotas and delegation tokens."""

from tests.sim.mixed.operations.table import operation
from tests.sim.mixed.worker import request

_TOPIC, _LITERAL, _READ, _ALLOW = 2, 3, 3, 3
_SCRAM_SHA_256 = 1
_TOKEN_ERRORS = ("DELEGATION_TOKEN_NOT_FOUND", "DELEGATION_TOKEN_EXPIRED")


def users(world):
    return ["alice", "bob"] if "security" in world.choices.families else []


def _acl_filter(user):
    return {
        "resource_type_filter": _TOPIC,
        "resource_name_filter": "a",
        "pattern_type_filter": _LITERAL,
        "principal_filter": f"User:{user}",
        "host_filter": "*",
        "operation": _READ,
        "permission_type": _ALLOW,
    }


@operation("CreateAcls", on=users)
async def create_acl(worker, user):
    acl = {name.removesuffix("_filter"): value for name, value in _acl_filter(user).items()}
    acl["resource_pattern_type"] = acl.pop("pattern_type")
    with worker.model.writing({("security", "acl", user): True}):
        await worker.ask_any(request("CreateAcls", creations=[acl]))


@operation("DeleteAcls", on=users)
async def delete_acl(worker, user):
    with worker.model.writing({("security", "acl", user): None}):
        await worker.ask_any(request("DeleteAcls", filters=[_acl_filter(user)]))


@operation("DescribeAcls", on=users, is_read=True)
async def describe_acl(worker, user):
    began = worker.model.tick()
    response = await worker.read_metadata(request("DescribeAcls", **_acl_filter(user)))
    worker.model.check(("security", "acl", user), True if response.resources else None, began)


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
