"""Associations between subjects and resources such as topics. Recent serializers query them to find the subject."""

from __future__ import annotations

from hashlib import md5
from typing import TYPE_CHECKING, Any, Final
from uuid import UUID

from klamm.log.state_machine import Decision
from klamm.registry import errors
from klamm.registry.errors import RegistryError, subject_not_found
from klamm.registry.records import RegistryRecord, association_record

if TYPE_CHECKING:
    from klamm.registry.state import RegistryState
    from klamm.registry.stored_schema import Json

_RESOURCE: Final = ("resourceName", "resourceNamespace", "resourceId", "resourceType")
_LIFECYCLES: Final = ("STRONG", "WEAK")


def find(state: RegistryState, wanted: Json) -> list[Json]:
    """Return the associations that match all non-empty properties of `wanted`."""
    matches = []
    for association, created_ms, updated_ms in state.associations.values():
        if all(association.get(name) == value for name, value in wanted.items() if value):
            item = {name: value for name, value in association.items() if name != "tenant"}
            matches.append({**item, "createTs": created_ms, "updateTs": updated_ms})
    return matches


def associate(state: RegistryState, tree: Json, now_ms: int) -> Decision[Json, RegistryRecord]:
    """Create the associations between a resource, such as a topic, and subjects.

    The response lists the associations that are new or changed.
    """
    resource = {name: str(tree.get(name) or "") for name in _RESOURCE}
    resource["resourceType"] = resource["resourceType"] or "topic"
    if not (resource["resourceName"] and resource["resourceId"]):
        raise _invalid("resourceName and resourceId are required")
    rows = tree.get("associations")
    if not isinstance(rows, list) or not rows or not all(isinstance(row, dict) for row in rows):
        raise _invalid("associations must be an array with at least one object")
    changed, records = [], []
    for row in rows:
        association = _association(state, resource, row)
        existing = find(state, {name: association[name] for name in (*_RESOURCE, "associationType")})
        if any(all(old.get(name) == association[name] for name in association if name != "tenant") for old in existing):
            continue
        if any(old["subject"] != association["subject"] for old in existing):
            raise RegistryError(
                errors.ASSOCIATION_EXISTS,
                f"An association of type {association['associationType']} already exists for resource "
                f"'{resource['resourceId']}': delete it first",
            )
        records.append(association_record(association, now_ms))
        changed.append({name: association[name] for name in ("subject", "associationType", "lifecycle", "frozen")})
    response: Json = dict(resource)
    if changed:
        response["associations"] = changed
    return Decision(response, records)


def _association(state: RegistryState, resource: dict[str, str], row: dict[str, Any]) -> Json:
    subject = str(row.get("subject") or "")
    if not state.versions(subject):
        raise subject_not_found(subject)
    kind, lifecycle = str(row.get("associationType") or "value"), str(row.get("lifecycle") or "STRONG").upper()
    if lifecycle not in _LIFECYCLES:
        raise _invalid(f"lifecycle must be one of {', '.join(_LIFECYCLES)}")
    identity = "\0".join((*resource.values(), kind, subject))
    return {
        "guid": str(UUID(bytes=md5(identity.encode("utf-8", "replace"), usedforsecurity=False).digest(), version=4)),
        "tenant": "default",
        **resource,
        "associationType": kind,
        "subject": subject,
        "lifecycle": lifecycle,
        "frozen": row.get("frozen") is True,
    }


def dissociate(state: RegistryState, wanted: Json, now_ms: int) -> Decision[None, RegistryRecord]:
    matches = find(state, wanted)
    return Decision(None, [association_record(association, now_ms, exists=False) for association in matches])


def _invalid(message: str) -> RegistryError:
    return RegistryError(errors.INVALID_ASSOCIATION, message)
