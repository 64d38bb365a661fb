"""Serves Docker's requests about volumes.

When a volume is created, it is not known yet which containers will mount it. So with a real engine, the volume is
created there. When one of klamm's containers mounts it, klamm creates a second volume with the same name. Removing the
volume removes both.
"""

from __future__ import annotations

from urllib.parse import quote

from klamm.http.message import Request, Response
from klamm.testcontainers import descriptions, unused_fields
from klamm.testcontainers.docker_requests import Fields
from klamm.testcontainers.errors import ApiError
from klamm.testcontainers.filters import Filters
from klamm.testcontainers.inventory import Inventory, new_id
from klamm.testcontainers.json_api import NO_CONTENT, is_set, json_response
from klamm.testcontainers.volumes import Volume


async def respond(inventory: Inventory, request: Request, name: str) -> Response | None:
    """Serve a request, or return None if it is only for the real engine."""
    if request.method == "POST":
        return await _create(inventory, request) if name == "create" else None
    if not name:
        return await _list(inventory, request)
    engine = inventory.engine
    volume = inventory.volumes.find(name)
    if volume is None:
        if engine is not None:
            return None
        if request.method == "DELETE" and is_set(request, "force"):
            return NO_CONTENT
        raise ApiError(404, f"get {name}: no such volume")
    if request.method == "DELETE":
        return await _remove(inventory, request, volume)
    if engine is not None and await engine.has(request.path):
        return None
    return json_response(descriptions.volume(volume))


async def _create(inventory: Inventory, request: Request) -> Response | None:
    body = Fields.parse(request.body)
    name = body.get("Name", str)
    if inventory.engine is not None:
        # Docker also succeeds if the volume exists, but then it is the user's and must not be cleaned up.
        if name and await inventory.engine.has(f"/volumes/{quote(name)}"):
            return None
        inventory.note_unused("volume", name, unused_fields.of_volume(body), ". klamm keeps its own copy")
        return await inventory.engine.create(request, "volumes", body.labels())
    volume = inventory.volumes.create(name or new_id(), body.labels())
    inventory.note_unused("volume", volume.name, unused_fields.of_volume(body), f". Its data is in {volume.data}")
    return json_response(descriptions.volume(volume), 201)


async def _list(inventory: Inventory, request: Request) -> Response:
    filters = Filters(request)
    rows: dict[str, object] = {}
    for volume in inventory.volumes.all():
        dangling = ["false", "0"] if inventory.users_of(volume) else ["true", "1"]
        if filters.match(volume.labels, name=[volume.name], driver=["local"], dangling=dangling):
            rows[volume.name] = descriptions.volume(volume)
    if inventory.engine is not None:
        response = await inventory.engine.send(request)
        if response.status != 200:
            return response
        for each in Fields.parse(response.body).get("Volumes", list):
            rows[each["Name"]] = each
    return json_response({"Volumes": list(rows.values())})


async def _remove(inventory: Inventory, request: Request, volume: Volume) -> Response:
    _require_unused(inventory, volume)
    if inventory.engine is not None:
        response = await inventory.engine.send(request)
        if response.status >= 300 and response.status != 404:
            return response
        _require_unused(inventory, volume)  # a container may have been created meanwhile
    inventory.remove_volume(volume)
    return NO_CONTENT


def _require_unused(inventory: Inventory, volume: Volume) -> None:
    if users := inventory.users_of(volume):
        raise ApiError(409, f"remove {volume.name}: volume is in use - [{', '.join(each.id for each in users)}]")
