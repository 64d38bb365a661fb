"""Serves Docker's requests about networks."""

from __future__ import annotations

from klamm.http.message import Request, Response
from klamm.testcontainers import descriptions, unused_fields
from klamm.testcontainers.container import Container
from klamm.testcontainers.docker_requests import Fields, links_in
from klamm.testcontainers.errors import ApiError, Refused
from klamm.testcontainers.filters import Filters
from klamm.testcontainers.inventory import Inventory, new_id
from klamm.testcontainers.json_api import NO_CONTENT, json_object, json_response
from klamm.testcontainers.networks import DEFAULT_NETWORKS, Network


async def respond(inventory: Inventory, request: Request, path: str) -> Response | None:
    """Serve a request, or return None if it is only for the real engine."""
    body = Fields.parse(request.body)
    key, _, action = path.partition("/")
    if action in ("connect", "disconnect"):
        container = await inventory.find(body.get("Container", str))
        if container is None:
            return None
        _change_connection(container, await inventory.networks.require(key), action, body)
        return Response(200)
    if request.method == "POST":
        return await _create(inventory, request, body) if path == "create" else None
    if request.method == "DELETE":
        return await _remove(inventory, request, key)
    if not key:
        return _list(inventory, Filters(request)) if inventory.engine is None else None
    return await _inspect(inventory, request, key)


async def _inspect(inventory: Inventory, request: Request, key: str) -> Response:
    """Describe a network with klamm's containers. Compose does not try to remove a network that lists any."""
    if inventory.engine is None:
        network = await inventory.networks.require(key)
        return json_response(descriptions.network(network, inventory.members_of(network.name)))
    response = await inventory.engine.send(request)
    if response.status != 200:
        return response
    described = json_object(response.body)
    own = descriptions.network_members(inventory.members_of(described.get("Name", "")))
    return json_response(described | {"Containers": (described.get("Containers") or {}) | own})


def _change_connection(container: Container, network: Network, action: str, body: Fields) -> None:
    if action == "connect":
        endpoint = body.child("EndpointConfig")
        container.connect(network, endpoint.words("Aliases"))
        container.spec = container.spec._replace(links={**container.spec.links, **links_in([endpoint])})
        for name in unused_fields.of_endpoint(endpoint):
            container.warn(f"the option {name} has no effect")
    elif container.is_up:  # its open connections would go on working
        raise Refused("klamm cannot disconnect a running container from a network: pause the container instead")
    else:
        container.networks.pop(network.name, None)


async def _create(inventory: Inventory, request: Request, body: Fields) -> Response:
    name = body.get("Name", str)
    if inventory.engine is not None:
        response = await inventory.engine.create(request, "networks", body.labels())
    elif name in inventory.networks.by_name:
        raise ApiError(409, f"network with name {name} already exists")
    else:
        response = json_response({"Id": new_id(), "Warning": ""}, 201)
    if response.status < 300:
        inventory.networks.by_name[name] = Network(Fields.parse(response.body).get("Id", str), name, body.labels())
        inventory.note_unused("network", name, unused_fields.of_network(body))
    return response


async def _remove(inventory: Inventory, request: Request, key: str) -> Response:
    name = inventory.networks.name_of(key)
    if name in DEFAULT_NETWORKS:
        raise ApiError(403, f"{name} is a pre-defined network and cannot be removed")
    if inventory.members_of(name):
        raise ApiError(403, f"error while removing network: network {name} has active endpoints")
    if inventory.engine is None:
        await inventory.networks.require(key)
        response = NO_CONTENT
    else:
        response = await inventory.engine.send(request)
    if response.status < 300:
        inventory.networks.by_name.pop(name, None)
    return response


def _list(inventory: Inventory, filters: Filters) -> Response:
    rows = []
    for each in inventory.networks.by_name.values():
        kind = "builtin" if each.name in DEFAULT_NETWORKS else "custom"
        is_used = any(each.name in container.networks for container in inventory.containers.values())
        dangling = ["false", "0"] if is_used or kind == "builtin" else ["true", "1"]
        if filters.match(
            each.labels,
            dangling=dangling,
            name=[each.name],
            id=[each.id],
            driver=["bridge"],
            scope=["local"],
            type=[kind],
        ):
            rows.append(descriptions.network(each, ()))
    return json_response(rows)
