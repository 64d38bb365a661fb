"""Serves Docker's requests about images."""

from __future__ import annotations

import re
from typing import Final

from klamm.http.message import Request, Response
from klamm.testcontainers import descriptions, skipping
from klamm.testcontainers.errors import ApiError, Refused
from klamm.testcontainers.images import IMAGES, Image
from klamm.testcontainers.inventory import Inventory
from klamm.testcontainers.json_api import json_response
from klamm.testcontainers.real_engine import RealEngine

_LIKE_A_BROKER: Final = re.compile(r"([^@]*?(kafka|redpanda|registry|zookeeper))([:@][^/]*)?")
_OTHER_SERVICES: Final = "Start an engine and then klamm, or name only the services that klamm runs."
_WITHOUT_BUILDKIT: Final = "To skip the build of a Compose service, leave out --build, or set DOCKER_BUILDKIT=0."
_ENGINE_PATHS: Final = ("search", "load", "get", "prune")
_BY_COMPOSE: Final = "com.docker.compose.image.builder"
"""A label that Compose gives to each image that it builds."""


class ImageApi:
    def __init__(self, inventory: Inventory) -> None:
        self._inventory = inventory
        self._names: dict[str, str] = {}

    def remember(self, name: str) -> None:
        self._names[descriptions.image_id(name)] = name

    def name_of(self, key: str) -> str:
        """Return the name for an image id that klamm has given out. Any other key is returned unchanged."""
        return self._names.get(f"sha256:{key.removeprefix('sha256:')}", key)

    def engine_for(self, name: str) -> RealEngine:
        return self._inventory.require_engine(name, self._advice(name))

    def _advice(self, name: str) -> str:
        advice = _OTHER_SERVICES
        if match := _LIKE_A_BROKER.fullmatch(name):
            advice = f"If it is a mirror of an image that klamm knows, pass `--image {match[1]}={match[2]}` to klamm."
        if not self._inventory.options.skips_others:
            return f"{advice} {skipping.ADVICE}"
        if "moby/buildkit" in name:  # buildx starts it after klamm has refused BuildKit's requests
            return _WITHOUT_BUILDKIT
        return f"{advice} --skip-others applies only to the services that `docker compose up` starts."

    @property
    def _has_all_images(self) -> bool:
        return self._inventory.options.skips_others and self._inventory.engine is None

    def _image(self, name: str) -> Image | None:
        kind = self._inventory.kind_of(name)
        if kind is None and self._has_all_images:
            kind = skipping.SKIPPED
        return None if kind is None else IMAGES[kind]

    def respond(self, request: Request, path: str) -> Response | None:
        """Serve a request below `/images/`, or return None if it is for the real engine."""
        if path == "create":
            return self._pull(request.parameters().get("fromImage", ""))
        if request.method == "GET" and path.endswith("/json"):
            return self._inspect(self.name_of(path.removesuffix("/json")))
        if self._inventory.engine is not None or path in _ENGINE_PATHS:
            return None
        if path == "json":
            return json_response([])
        if request.method == "DELETE":
            return self._remove(self.name_of(path))
        key, _, action = path.rpartition("/")
        if self._image(self.name_of(key)) is None:
            raise self._missing(key)
        raise Refused(f"klamm's images do not support {request.method} /images/{{name}}/{action}")

    def _remove(self, name: str) -> Response:
        """Respond to `docker rmi`. Nothing is stored for an image, so it is there again at once."""
        if self._image(name) is None:
            raise ApiError(404, f"No such image: {name}")
        return json_response([{"Untagged": name}])

    def _pull(self, name: str) -> Response | None:
        if not name or self._image(name) is None:
            self.engine_for(name or "importing an image")
            return None
        return json_response({"status": f"Status: Image is up to date for {name}"})

    def _inspect(self, name: str) -> Response | None:
        if (image := self._image(name)) is not None:
            self.remember(name)
            return json_response(descriptions.image_details(name, image))
        if self._inventory.engine is None:
            raise self._missing(name)
        return None

    def _missing(self, name: str) -> ApiError:
        """Return Docker's error with the way out. After a failed pull, it is often the last line that Compose shows."""
        return ApiError(404, f"No such image: {name}. It needs a container engine. {self._advice(name)}")

    def build(self, request: Request, path: str) -> Response | None:
        """Serve a request for the classic builder (`build`) or for BuildKit, or return None for the real engine."""
        if not self._has_all_images:
            self._inventory.require_engine("building an image", self._advice(""))
            return None
        parameters = request.parameters()
        if path != "build" or _BY_COMPOSE not in parameters.get("labels", ""):
            raise Refused(f"klamm cannot build an image. {_WITHOUT_BUILDKIT}")
        name = parameters.get("t", "")
        self.remember(name)
        note = json_response({"stream": f"klamm: skipped the build of {name}\n"})
        result = json_response({"aux": {"ID": descriptions.image_id(name)}})
        return note._replace(body=note.body + result.body)
