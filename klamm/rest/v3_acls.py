"""Version 3 of the API: ACLs."""

from __future__ import annotations

from typing import TYPE_CHECKING, Any, Final
from urllib.parse import urlencode

from klamm.client import acls as operations
from klamm.client.acls import ANY, OPERATIONS, PATTERN_TYPES, PERMISSIONS, RESOURCE_TYPES, Acl
from klamm.http.message import Response
from klamm.rest.call import RestCall
from klamm.rest.errors import RestError
from klamm.rest.v3_resources import Links, rows_of
from klamm.rest.values import Json

if TYPE_CHECKING:
    from collections.abc import Collection, Mapping

    from klamm.runtime.steps import Work

_FIELDS: Final = ("resource_type", "resource_name", "pattern_type", "principal", "host", "operation", "permission")
"""The API's names for the fields of `Acl`, in the same order."""
_CHOICES: Final = {
    "resource_type": RESOURCE_TYPES,
    "pattern_type": PATTERN_TYPES,
    "operation": OPERATIONS,
    "permission": PERMISSIONS,
}


def search(call: RestCall) -> Work[Json]:
    links, acl = Links(call), _parse(call.parameters, ())
    rows = yield from rows_of((yield from call.cluster.run(operations.list_acls([acl]))), lambda one: _row(links, one))
    return {"kind": "KafkaAclList", "metadata": {"self": _url(links, acl), "next": None}, "data": rows}


def create(call: RestCall) -> Work[Response]:
    links, acl = Links(call), _parse((yield from call.body()), _FIELDS)
    for name, value in zip(_FIELDS, acl, strict=True):
        if name in _CHOICES and value in (ANY, "MATCH"):
            raise RestError(400, f"Bad Request: {name} can be {value} only in a search")
    yield from call.cluster.run(operations.create_acls([acl]))
    return Response(201, headers=[("Location", _url(links, acl))])


def delete(call: RestCall) -> Work[Json]:
    """Delete the ACLs that match a filter.

    As in Confluent's proxy, the filter's enum fields are required, so a request without parameters deletes nothing.
    """
    links, acl = Links(call), _parse(call.parameters, _CHOICES)
    deleted = yield from call.cluster.run(operations.delete_acls([acl]))
    return {"data": (yield from rows_of(deleted, lambda one: _row(links, one)))}


def _parse(fields: Mapping[str, Any], required: Collection[str]) -> Acl:
    """Parse an ACL or an ACL filter. Raises RestError if it is invalid."""
    for name in fields.keys() - {*_FIELDS, "cluster_id"}:  # a misspelled filter would match too much
        raise RestError(400, f"Bad Request: an ACL has no field {name}; its fields are {', '.join(_FIELDS)}")
    values: list[Any] = []
    for name in _FIELDS:
        value = fields.get(name)
        if value in (None, "") and name in required:
            raise RestError(400, f"Bad Request: {name} is required")
        if not isinstance(value, str | None):
            raise RestError(400, f"Bad Request: {name} must be a string")
        if name in _CHOICES:
            value = (value or ANY).upper()
            if value not in _CHOICES[name][1:]:
                raise RestError(400, f"Bad Request: {name} must be one of {', '.join(_CHOICES[name][1:])}")
        values.append(value or None)
    return Acl(*values)


def _url(links: Links, acl: Acl) -> str:
    return f"{links.url('acls')}?{urlencode([(name, value or '') for name, value in zip(_FIELDS, acl, strict=True)])}"


def _row(links: Links, acl: Acl) -> Json:
    fields = dict(zip(_FIELDS, acl, strict=True))
    return {"kind": "KafkaAcl", "metadata": {"self": _url(links, acl)}, "cluster_id": links.cluster_id, **fields}
