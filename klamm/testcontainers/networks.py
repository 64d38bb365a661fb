"""The networks through which klamm's containers find each other. If there is a real engine, they are its networks."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Final
from urllib.parse import quote

from klamm.http.message import Request
from klamm.testcontainers.docker_requests import Fields
from klamm.testcontainers.errors import ApiError
from klamm.testcontainers.real_engine import RealEngine
from klamm.tuples import NamedTuple

DEFAULT_NETWORKS: Final = frozenset({"bridge", "host", "none"})


class Network(NamedTuple):
    id: str
    name: str
    labels: Mapping[str, str]


class Networks:
    def __init__(self, engine: RealEngine | None) -> None:
        self._engine = engine
        self.by_name = {name: Network(name, name, {}) for name in sorted(DEFAULT_NETWORKS)}

    def find(self, key: str) -> Network | None:
        """Return the known network with this name, id or abbreviated id."""
        if key == "default":
            key = "bridge"
        by_id = (each for each in self.by_name.values() if len(key) >= 12 and each.id.startswith(key))
        return self.by_name.get(key) or next(by_id, None)

    def name_of(self, key: str) -> str:
        network = self.find(key)
        return key if network is None else network.name

    async def require(self, key: str) -> Network:
        """Return a network, which may have been created directly in the real engine."""
        network = self.find(key)
        if network is not None:
            return network
        if self._engine is not None:
            response = await self._engine.send(Request("GET", f"/networks/{quote(key)}"))
            if response.status == 200:
                found = Fields.parse(response.body)
                return Network(found.get("Id", str), found.get("Name", str), found.labels())
        raise ApiError(404, f"network {key} not found")
