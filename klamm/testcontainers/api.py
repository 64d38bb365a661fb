"""Docker's API: decides for each request whether klamm serves it, or passes it on to the real engine."""

from __future__ import annotations

import json
import re
from typing import Final

from klamm.http.message import TEXT, Request, Response
from klamm.testcontainers import descriptions, network_api, volume_api
from klamm.testcontainers.container import RESTARTING, Container
from klamm.testcontainers.container_api import ContainerApi
from klamm.testcontainers.docker_requests import Fields, container_spec
from klamm.testcontainers.errors import ApiError, Refused
from klamm.testcontainers.exec_api import ExecApi
from klamm.testcontainers.filters import Filters
from klamm.testcontainers.images import IMAGES
from klamm.testcontainers.inventory import Inventory
from klamm.testcontainers.json_api import is_set, json_response, plain_path
from klamm.testcontainers.real_containers import RealContainers
from klamm.testcontainers.real_engine import IDENTITY, IDENTITY_QUERY, RealEngine

_PING_HEADERS: Final = (("Api-Version", descriptions.API_VERSION), ("Ostype", "linux"))
_BUILD_PATHS: Final = ("build", "session", "grpc")
_OTHER_SERVICES: Final = (
    " With Compose, name only the services that klamm runs, as in `docker compose up -d kafka`."
    " For the others, start an engine and then klamm."
)
_LIKE_A_BROKER: Final = re.compile(r"([^@]*?(kafka|redpanda|registry|zookeeper))([:@][^/]*)?")


class Api:
    """The handler of the endpoint. `engine_problem` says why the inventory has no real engine."""

    def __init__(self, inventory: Inventory, engine_problem: str) -> None:
        self._inventory = inventory
        self._engine_problem = engine_problem
        self._execs = ExecApi(inventory)
        self._containers = ContainerApi(inventory, self._execs)
        self._real_containers = RealContainers(inventory)
        self._image_names: dict[str, str] = {}

    async def respond(self, request: Request) -> Response:
        path = plain_path(request).strip("/")
        try:
            return await self._own(request, path) or await self._pass_on(request, path)
        except ApiError as error:
            if isinstance(error, Refused):
                self._inventory.messages.say(str(error))
            return Response(304) if error.status == 304 else json_response({"message": str(error)}, error.status)

    async def _own(self, request: Request, path: str) -> Response | None:
        """Serve a request, or return None if it is for the real engine."""
        group, _, rest = path.partition("/")
        if request.query == IDENTITY_QUERY:
            return Response(200, IDENTITY, TEXT)
        match group:
            case "containers":
                return await self._for_containers(request, rest)
            case "images":
                return self._for_images(request, rest)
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
        match path:
            case "_ping":
                return Response(200, b"OK", TEXT, _PING_HEADERS)
            case "version":
                return json_response(descriptions.version())
            case "info":
                return json_response(descriptions.info())
        return None

    async def _pass_on(self, request: Request, path: str) -> Response:
        if path in _BUILD_PATHS:
            return self._require_engine("building an image", _OTHER_SERVICES).forward(request)
        engine = self._require_engine(f"/{path}")
        return await engine.send(request) if request.method == "DELETE" else engine.forward(request)

    def _require_engine(self, what: str, advice: str = "") -> RealEngine:
        if self._inventory.engine is None:
            raise Refused(f"{what} needs a container engine, but {self._engine_problem}.{advice}")
        return self._inventory.engine

    def _engine_for(self, image: str) -> RealEngine:
        if match := _LIKE_A_BROKER.fullmatch(image):
            advice = f" If it is a mirror of an image that klamm knows, pass `--image {match[1]}={match[2]}` to klamm."
            return self._require_engine(image, advice)
        return self._require_engine(image, _OTHER_SERVICES)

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
        spec = spec._replace(image=self._image_name(spec.image))
        kind = self._inventory.kind_of(spec.image)
        if kind == "zookeeper" or "zookeeper" in spec.image:
            self._inventory.messages.has_zookeeper = True
        if kind is None:
            return await self._real_containers.create(self._engine_for(spec.image), request, spec)
        self._image_names[descriptions.image_id(spec.image)] = spec.image
        container = await self._inventory.create(request.parameters().get("name", "").lstrip("/"), spec, kind)
        return json_response({"Id": container.id, "Warnings": []}, 201)

    async def _list_containers(self, request: Request) -> Response:
        inventory = self._inventory
        filters = Filters(request)
        shows_all = is_set(request, "all") or "status" in filters.wanted
        rows = [
            descriptions.container_summary(each, inventory.image_of(each))
            for each in reversed(inventory.containers.values())
            if (shows_all or each.is_up or each.status == RESTARTING) and _matches(each, filters)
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
            if inventory.kind_of(name) is None:
                self._engine_for(name or "importing an image")
                return None
            return json_response({"status": f"Status: Image is up to date for {name}"})
        if request.method == "GET" and path.endswith("/json"):
            name = self._image_name(path.removesuffix("/json"))
            if (kind := inventory.kind_of(name)) is not None:
                self._image_names[descriptions.image_id(name)] = name
                return json_response(descriptions.image_details(name, IMAGES[kind]))
            if inventory.engine is None:
                raise ApiError(404, f"No such image: {name}")
        return json_response([]) if path == "json" and inventory.engine is None else None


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
