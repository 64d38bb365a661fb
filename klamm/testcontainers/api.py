"""Docker's API: decides for each request whether klamm serves it, or passes it on to the real engine."""

from __future__ import annotations

import json
import re
from typing import Final
from urllib.parse import quote, unquote

from klamm.http.message import TEXT, Request, Response
from klamm.testcontainers import descriptions
from klamm.testcontainers.cleaner import has_labels
from klamm.testcontainers.container import Container
from klamm.testcontainers.container_api import NO_CONTENT, ContainerApi, is_set
from klamm.testcontainers.errors import ApiError, Refused
from klamm.testcontainers.inventory import Inventory, RealResource, new_id
from klamm.testcontainers.json_api import json_object, json_response

_PING_HEADERS: Final = (("Api-Version", descriptions.API_VERSION), ("Ostype", "linux"))


class Api:
    """The handler of the endpoint."""

    def __init__(self, inventory: Inventory) -> None:
        self._inventory, self._containers = inventory, ContainerApi(inventory)
        self._image_names: dict[str, str] = {}

    async def respond(self, request: Request) -> Response:
        path = unquote(re.sub(r"^/v[0-9.]+/", "/", request.path)).strip("/")
        try:
            return await self._own(request, path) or self._inventory.require_engine(f"/{path}").forward(request)
        except ApiError as error:
            if isinstance(error, Refused):
                self._inventory.say(str(error))
            return Response(304) if error.status == 304 else json_response({"message": str(error)}, error.status)

    async def _own(self, request: Request, path: str) -> Response | None:
        """Serve a request, or return None if it is for the real engine."""
        group, _, rest = path.partition("/")
        if group == "containers":
            return await self._for_containers(request, rest)
        if group == "images":
            return self._for_images(request, rest)
        if group == "networks":
            return await self._for_networks(request, rest)
        exec_id, _, action = rest.partition("/")
        if group == "exec" and exec_id in self._containers.execs:
            if action == "start":
                return self._containers.start_exec(exec_id, request)
            return self._containers.inspect_exec(exec_id) if action == "json" else Response(200)
        if self._inventory.engine is not None:
            return await self._create_volume(request) if path == "volumes/create" else None
        if path == "_ping":
            return Response(200, b"OK", TEXT, _PING_HEADERS)
        if path == "volumes" and request.method == "GET":
            return json_response({"Volumes": []})
        described = {"version": descriptions.version, "info": descriptions.info}.get(path)
        return described and json_response(described())

    async def _create_real(self, request: Request, group: str, key: str) -> Response:
        """Create a resource in the real engine, and remember it for the cleanup."""
        config = json_object(request.body)
        response = await self._inventory.require_engine(config.get("Image", f"/{group}")).send(request)
        if response.status < 300:
            self._inventory.real.append(RealResource(f"/{group}/{json.loads(response.body)[key]}", config))
        return response

    async def _create_volume(self, request: Request) -> Response | None:
        """Create a volume. Docker also succeeds if it exists, but then it is the user's and must not be removed."""
        if name := json_object(request.body).get("Name"):
            found = await self._inventory.require_engine("/volumes").send(
                Request("GET", f"/volumes/{quote(str(name))}")
            )
            if found.status != 404:
                return None
        return await self._create_real(request, "volumes", "Name")

    # -- containers --

    async def _for_containers(self, request: Request, path: str) -> Response | None:
        inventory = self._inventory
        if path == "create":
            return await self._create_container(request)
        if path == "json":
            return await self._list_containers(request)
        key, _, action = path.partition("/")
        if (container := inventory.find(key)) is None:
            if inventory.engine is None:
                raise ApiError(404, f"No such container: {key}")
            return None
        if (handler := self._containers.routes.get((request.method, action))) is None:
            raise Refused(f"klamm's containers do not support {request.method} /containers/{{id}}/{action}")
        return await handler(container, request)

    async def _create_container(self, request: Request) -> Response:
        config = json_object(request.body)
        if not isinstance(image := config.get("Image"), str):
            raise ApiError(400, "the container has no image")
        config["Image"] = image = self._image_name(image)
        try:
            if self._inventory.image(image) is not None:
                self._image_names[descriptions.image_id(image)] = image
                container = self._inventory.create(request.parameters().get("name", "").lstrip("/"), config)
                return json_response({"Id": container.id, "Warnings": []}, 201)
            self._inventory.check_real_container(config)
        except (AttributeError, LookupError, TypeError, ValueError) as error:
            raise ApiError(400, f"the container's configuration is invalid: {error!r}") from None
        return await self._create_real(request, "containers", "Id")

    async def _list_containers(self, request: Request) -> Response:
        inventory, filters = self._inventory, _filters(request)
        shows_all = is_set(request, "all") or "status" in filters
        rows = [
            descriptions.container_summary(each, inventory.image_of(each))
            for each in reversed(inventory.containers.values())
            if (shows_all or each.is_up) and _matches(each, filters)
        ]
        if inventory.engine is not None:
            if (response := await inventory.engine.send(request)).status != 200:
                return response
            rows += json.loads(response.body) or []
        return json_response(rows)

    # -- images --

    def _image_name(self, key: str) -> str:
        """Return the name for an image id that klamm has given out. Any other key is returned unchanged."""
        return self._image_names.get(f"sha256:{key.removeprefix('sha256:')}", key)

    def _for_images(self, request: Request, path: str) -> Response | None:
        inventory = self._inventory
        if path == "create":
            name = request.parameters().get("fromImage", "")
            if inventory.image(name) is None:
                inventory.require_engine(name or "importing an image")
                return None
            return json_response({"status": f"Status: Image is up to date for {name}"})
        if request.method == "GET" and path.endswith("/json"):
            name = self._image_name(path.removesuffix("/json"))
            if (image := inventory.image(name)) is not None:
                self._image_names[descriptions.image_id(name)] = name
                return json_response(descriptions.image_details(name, image))
            if inventory.engine is None:
                raise ApiError(404, f"No such image: {name}")
        return json_response([]) if path == "json" and inventory.engine is None else None

    # -- networks --

    async def _for_networks(self, request: Request, path: str) -> Response | None:
        inventory, config = self._inventory, json_object(request.body)
        key, _, action = path.partition("/")
        if action and (container := inventory.find(str(config.get("Container")))) is not None:
            if action != "connect":
                raise Refused("klamm cannot disconnect a container from a network: pause the container instead")
            aliases = (config.get("EndpointConfig") or {}).get("Aliases") or ()
            container.networks.setdefault(inventory.network_name(key), []).extend(aliases)
            return Response(200)
        if key == "create":
            if inventory.engine is None:
                response = json_response({"Id": new_id(), "Warning": ""}, 201)
            else:
                response = await self._create_real(request, "networks", "Id")
            if response.status < 300:
                inventory.networks[json.loads(response.body)["Id"]] = config.get("Name", ""), config.get("Labels") or {}
            return response
        return None if inventory.engine is not None else self._for_own_networks(request, key)

    def _for_own_networks(self, request: Request, key: str) -> Response:
        networks = self._inventory.networks
        if not key:
            filters = _filters(request)
            return json_response([
                descriptions.network(network_id, name, labels)
                for network_id, (name, labels) in networks.items()
                if has_labels(labels, filters.get("label", ())) and _has_name(name, filters)
            ])  # fmt: skip
        for network_id, (name, labels) in networks.items():
            if key in (network_id, name):
                if request.method != "DELETE":
                    return json_response(descriptions.network(network_id, name, labels))
                del networks[network_id]
                return NO_CONTENT
        raise ApiError(404, f"network {key} not found")


def _filters(request: Request) -> dict[str, list[str]]:
    """Return the filters of a list request. Each value is a list, or an object whose keys are the items."""
    given = json_object(request.parameters().get("filters", ""))
    return {name: [*map(str, values)] for name, values in given.items() if isinstance(values, list | dict) and values}


def _has_name(name: str, filters: dict[str, list[str]]) -> bool:
    try:
        return any(re.search(each, name) or re.search(each, f"/{name}") for each in filters.get("name", [""]))
    except re.error as error:
        raise ApiError(400, f"the filter for names is invalid: {error}") from None


def _matches(container: Container, filters: dict[str, list[str]]) -> bool:
    image = container.config["Image"]
    values = {
        "status": [container.status],
        "ancestor": [image, image.rpartition(":")[0]],
        "network": container.networks,
    }
    if unknown := filters.keys() - {*values, "label", "name", "id"}:
        raise Refused(f"klamm cannot list containers with the filter {min(unknown)}")
    return (
        has_labels(container.config.get("Labels") or {}, filters.get("label", ()))
        and _has_name(container.name, filters)
        and container.id.startswith(tuple(filters.get("id", [""])))
        and all(name not in filters or not set(filters[name]).isdisjoint(own) for name, own in values.items())
    )
