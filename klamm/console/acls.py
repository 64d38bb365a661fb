"""Lists, creates and deletes ACLs."""

from __future__ import annotations

from ipaddress import IPv6Address
from typing import TYPE_CHECKING, Any, Final

from klamm.client import acls
from klamm.client.acls import Acl
from klamm.client.operation import Backoff, Operation
from klamm.console.errors import ConsoleError
from klamm.console.parameters import Parameters
from klamm.kproto.request import ANONYMOUS
from klamm.runtime.steps import in_parts
from klamm.server.config.authorizer_settings import authorizer_settings
from klamm.server.quotas.connection_quotas import canonical
from klamm.server.security.permissions import authorizer_of

if TYPE_CHECKING:
    from klamm.console.cluster import Cluster
    from klamm.runtime.steps import Work

Json = dict[str, Any]

_ROWS_MAX: Final = 1000
_PER_STEP: Final = 2000
_CHANGED_MAX: Final = 100
_NAMES: Final = {
    "resource_type": acls.RESOURCE_TYPES[2:],
    "pattern_type": acls.PATTERN_TYPES[3:],
    "operation": acls.OPERATIONS[2:],
    "permission": acls.PERMISSIONS[2:],
}
"""The allowed values of each ACL field.

Filter values such as ANY are not allowed, so that a delete request has to name each ACL exactly.
"""
_CLUSTER_NAME: Final = "kafka-cluster"


def page(cluster: Cluster, parameters: Parameters) -> Work[Json]:
    """List the ACLs whose principal and resource name contain the search strings.

    Wildcard and prefix ACLs that apply to the search strings are listed too.
    """
    principal, name = parameters.text("principal", ""), parameters.text("name", "")
    resource_type = _name(parameters, "resource_type") if parameters.get("resource_type") else acls.ANY
    offset, limit = parameters.number("offset", 0), parameters.number("limit", 100, 1, _ROWS_MAX)
    settings = authorizer_settings(cluster.broker.config.static)
    if settings is None:
        return {"enabled": False, "total": 0, "offset": 0, "acls": []}
    rows: list[Acl] = []
    for part in in_parts((yield from cluster.run(acls.list_acls([Acl(resource_type)]))), _PER_STEP):
        rows += [acl for acl in part if _has_principal(acl, principal) and _has_name(acl, name)]
        yield
    return {
        "enabled": True,
        "user": parameters.request.principal or ANONYMOUS,
        "super_users": sorted(settings.super_users),
        "open_by_default": settings.allows_without_rules,
        "total": len(rows),
        "offset": offset,
        "acls": [acl._asdict() for acl in rows[offset : offset + limit]],
    }


def _has_principal(acl: Acl, text: str) -> bool:
    return acl.principal == "User:*" or text.casefold() in (acl.principal or "").casefold()


def _has_name(acl: Acl, text: str) -> bool:
    name = acl.name or ""
    return text.casefold() in name.casefold() or (
        text.startswith(name) if acl.pattern_type == "PREFIXED" else name == "*"
    )


def create(cluster: Cluster, parameters: Parameters) -> Work[Json]:
    """Create ACLs, and wait until this broker enforces them."""
    wanted = _acls(cluster, parameters)
    for acl in wanted:
        if reason := why_useless(acl):
            raise ConsoleError(400, reason)
    yield from cluster.run(acls.create_acls(wanted))
    yield from cluster.run(_until_listed(wanted, len(wanted)))
    return {"acls": [acl._asdict() for acl in wanted]}


def why_useless(acl: Acl) -> str:
    """Return why an ACL that Kafka would store can match no request, with the right form. Returns "" if it can."""
    principal, name, host = acl.principal or "", acl.name or "", acl.host or ""
    kind, _, user = (part.strip() for part in principal.partition(":"))
    if not kind or not user:
        return "a principal needs a type and a name, such as User:alice, or User:* for everyone"
    if principal != (right := f"{'User' if kind.lower() == 'user' else kind}:{user}"):
        return f"no client has the principal {principal[:100]!r}, because spaces and case count: write {right[:100]}"
    if name.endswith("*") and (name != "*" or acl.pattern_type == "PREFIXED"):
        way = f"use the prefix {name.rstrip('*')[:100]}" if name.strip("*") else "use the literal name *"
        return f"a * is only a wildcard as a whole literal name, so {name[:100]} matches nothing: {way}"
    if host == "*" or "/" in host:
        return ""
    if not (address := canonical(host)):
        return f"a host is an IP address such as 127.0.0.1, or * for any, so {host[:100]!r} matches no client"
    if host.partition("%")[0] != (right := _as_java_writes(address)):
        return f"Kafka compares a host as text, so there {host[:100]!r} matches no client: write {right}"
    return ""


def _as_java_writes(address: str) -> str:
    """Return an IPv6 address with all eight groups, such as 0:0:0:0:0:0:0:1 for ::1."""
    if ":" not in address:
        return address
    return ":".join(f"{int(group, 16):x}" for group in IPv6Address(address).exploded.split(":"))


def delete(cluster: Cluster, parameters: Parameters) -> Work[Json]:
    """Delete ACLs, and return the ones that existed."""
    wanted = _acls(cluster, parameters)
    deleted = yield from cluster.run(acls.delete_acls(wanted))
    yield from cluster.run(_until_listed(wanted, 0))
    return {"acls": [acl._asdict() for acl in deleted]}


def _until_listed(wanted: list[Acl], count: int) -> Operation[None]:
    """Wait until this broker lists exactly `count` of the `wanted` ACLs.

    The wait is needed because a broker sees a change only shortly after the controller has committed it.
    """
    backoff = Backoff()
    while len((yield from acls.list_acls(wanted))) != count and (yield backoff):
        pass


def _acls(cluster: Cluster, parameters: Parameters) -> list[Acl]:
    if authorizer_of(cluster.broker) is None:
        raise ConsoleError(409, "no authorizer is on; start klamm with --secure acl, or set authorizer.class.name")
    parameters.refuse_unknown(["acls"])
    items = parameters.get("acls")
    if not (isinstance(items, list) and 0 < len(items) <= _CHANGED_MAX and all(isinstance(x, dict) for x in items)):
        raise ConsoleError(400, f"acls must be a list of 1 to {_CHANGED_MAX} objects")
    return sorted({_acl(item) for item in items})


def _acl(item: Json) -> Acl:
    if unknown := sorted(item.keys() - set(Acl._fields)):
        raise ConsoleError(400, f"an ACL has no field {unknown[0][:100]!r}: use {', '.join(Acl._fields)}")
    fields = Parameters({"pattern_type": "LITERAL", "permission": "ALLOW", "host": "*", **item})
    resource_type, principal = _name(fields, "resource_type"), fields.text("principal")
    if ":" not in principal:
        raise ConsoleError(400, f"a principal has a type and a name, such as User:{principal[:100]}")
    return Acl(
        resource_type,
        fields.text("name", _CLUSTER_NAME if resource_type == "CLUSTER" else None),
        _name(fields, "pattern_type"),
        principal,
        fields.text("host"),
        _name(fields, "operation"),
        _name(fields, "permission"),
    )


def _name(parameters: Parameters, field: str) -> str:
    name = parameters.text(field)
    if name.upper() not in _NAMES[field]:
        raise ConsoleError(400, f"{field} must be one of {', '.join(_NAMES[field])}, not {name[:100]!r}")
    return name.upper()
