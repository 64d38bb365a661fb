"""Docker's API: decides for each request whether klamm serves it, or passes it on to the real engine."""

from __future__ import annotations

import json
from operator import itemgetter
from typing import Final

from klamm.http.message import TEXT, Request, Response
from klamm.testcontainers import creation_warnings, descriptions, network_api, skipping, unused_fields, volume_api
from klamm.testcontainers.container import RESTARTING, Container
from klamm.testcontainers.container_api import ContainerApi
from klamm.testcontainers.docker_requests import ContainerSpec, Fields, container_spec
from klamm.testcontainers.errors import ApiError, Refused
from klamm.testcontainers.exec_api import ExecApi
from klamm.testcontainers.filters import Filters
from klamm.testcontainers.image_api import ImageApi
from klamm.testcontainers.inventory import Inventory
from klamm.testcontainers.json_api import is_set, json_response, plain_path
from klamm.testcontainers.real_containers import RealContainers
from klamm.testcontainers.real_engine import IDENTITY, IDENTITY_QUERY

_PING_HEADERS: Final = (("Api-Version", descriptions.API_VERSION), ("Ostype", "linux"))
_ENGINE_OBJECTS: Final = ("plugins", "nodes", "services", "tasks", "secrets", "configs")
"""What only a real engine has. `docker inspect` looks for a name among them, and goes on only after a 404."""
_ENGINE_GROUPS: Final = ("images", "auth", "commit", "system", "distribution", "swarm", *_ENGINE_OBJECTS)
"""The parts of Docker's API that have requests which only a real engine serves."""


class Api:
    """The handler of the endpoint."""

    def __init__(self, inventory: Inventory) -> None:
        self._inventory = inventory
        self._images = ImageApi(inventory)
        self._execs = ExecApi(inventory)
        self._containers = ContainerApi(inventory, self._execs)
        self._real_containers = RealContainers(inventory)

    async def respond(self, request: Request) -> Response:
        path = plain_path(request).strip("/")
        try:
            response = await self._own(request, path)
            if response is None:
                return await self._pass_on(request, path)
            for name in unused_fields.of_query(request):  # the response has no place for a warning
                self._inventory.messages.say(f"the parameter {name} of {request.method} /{path} has no effect")
            return response
        except ApiError as error:
            if isinstance(error, Refused):
                self._inventory.messages.say(str(error))
            return Response(304) if error.status == 304 else json_response({"message": str(error)}, error.status)

    async def _own(self, request: Request, path: str) -> Response | None:
        """Serve a request, or return None if it is for the real engine."""
        group, _, rest = path.partition("/")
        if request.query == IDENTITY_QUERY:
            return Response(200, IDENTITY, TEXT)
        if rest == "prune" and self._inventory.engine is None:
            raise Refused(f"klamm does not prune {group}: remove them by name")
        match group:
            case "containers":
                return await self._for_containers(request, rest)
            case "images":
                return self._images.respond(request, rest)
            case "build" | "session" | "grpc":
                return self._images.build(request, group)
            case "networks":
                return await network_api.respond(self._inventory, request, rest)
            case "volumes":
                return await volume_api.respond(self._inventory, request, rest)
            case "exec":
                return self._execs.respond(request, rest)
            case "events":
                return self._inventory.events.respond(request)
        if self._inventory.engine is not None:
            return None
        if group in _ENGINE_OBJECTS and rest and request.method in ("GET", "DELETE") and rest != "privileges":
            raise ApiError(404, f"No such {group.removesuffix('s')}: {rest.removesuffix('/json')}")
        match path:
            case "_ping":
                return Response(200, b"OK", TEXT, _PING_HEADERS)
            case "version":
                return json_response(descriptions.version())
            case "info":
                return json_response(descriptions.info())
        return None

    async def _pass_on(self, request: Request, path: str) -> Response:
        if self._inventory.engine is None and path.partition("/")[0] not in _ENGINE_GROUPS:
            raise ApiError(404, "page not found")
        engine = self._inventory.require_engine(f"/{path}")
        return await engine.send(request) if request.method == "DELETE" else engine.forward(request)

    # -- containers --

    async def _for_containers(self, request: Request, path: str) -> Response | None:
        if path == "create":
            return await self._create_container(request)
        if path == "json":
            return await self._list_containers(request)
        if path == "prune":
            return None
        key, _, action = path.partition("/")
        container = await self._inventory.find(key)
        if action == "start":
            self._real_containers.explain_sharing()
        if container is None:
            return None
        handler = self._containers.routes.get((request.method, action))
        if handler is None:
            raise Refused(f"klamm's containers do not support {request.method} /containers/{{id}}/{action}")
        return await handler(container, request)

    async def _create_container(self, request: Request) -> Response:
        spec = container_spec(Fields.parse(request.body))
        spec = spec._replace(image=self._images.name_of(spec.image))
        kind = self._inventory.kind_of(spec.image)
        if kind == "zookeeper" or "zookeeper" in spec.image:
            self._inventory.messages.has_zookeeper = True
        name = request.parameters().get("name", "").lstrip("/")
        if reason := self._reason_to_skip(spec, kind):
            container = await self._inventory.create(name, spec, skipping.SKIPPED)
            container.skip_reason = reason
            warnings = [skipping.warning(container, self._inventory.containers.values())]
        elif kind is None:
            return await self._real_containers.create(self._images.engine_for(spec.image), request, spec)
        else:
            container = await self._inventory.create(name, spec, kind)
            warnings = creation_warnings.warn(self._inventory, container, request.parameters().get("platform", ""))
        self._images.remember(spec.image)
        if warnings:  # on a terminal, Compose shows only a service's last warning
            warnings = ["; ".join(warnings)]
        return json_response({"Id": container.id, "Warnings": warnings}, 201)

    def _reason_to_skip(self, spec: ContainerSpec, kind: str | None) -> str:
        if not skipping.may_skip(spec, self._inventory.options):
            return ""
        if kind is not None:
            return skipping.missing_feature(spec, kind)
        if self._inventory.engine is None:
            return f"{spec.image} needs a container engine"
        return self._real_containers.problem(spec)

    async def _list_containers(self, request: Request) -> Response:
        inventory = self._inventory
        filters = Filters(request)
        limit = _limit(request)
        shows_all = is_set(request, "all") or limit is not None or "status" in filters.wanted
        rows = [
            descriptions.container_summary(each, inventory.image_of(each))
            for each in reversed(inventory.containers.values())
            if (shows_all or each.is_up or each.status == RESTARTING) and _matches(each, filters)
        ]
        if inventory.engine is not None:
            if (response := await inventory.engine.send(request)).status != 200:
                return response
            rows += json.loads(response.body) or []
        if limit is not None:
            rows = sorted(rows, key=itemgetter("Created"), reverse=True)[:limit]
        return json_response(rows)


def _limit(request: Request) -> int | None:
    """Return how many of the newest containers to list. Clients send 0 or -1 for no limit."""
    try:
        limit = int(request.parameters().get("limit") or 0)
    except ValueError:
        raise ApiError(400, "limit must be an integer") from None
    return limit if limit > 0 else None


def _matches(container: Container, filters: Filters) -> bool:
    image = container.spec.image
    return filters.match(
        container.spec.labels,
        id=[container.id],
        name=[container.name],
        status=[container.status],
        health=[container.health.status if container.health else "none"],
        ancestor=[image, image.rpartition(":")[0]],
        network=[*container.networks, *(each.network_id for each in container.networks.values())],
        volume=container.volumes,
    )
