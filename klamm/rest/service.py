"""The REST API as a service of a broker."""

from __future__ import annotations

import re
from typing import TYPE_CHECKING, Final
from urllib.parse import unquote

from klamm.rest.api import RestApi
from klamm.runtime.steps import Scope
from klamm.schemas.lookup import Schemas
from klamm.server.cluster_client import ClusterClient
from klamm.server.http_services import HttpService
from klamm.server.security.permissions import Operation, Resource, ResourceType

if TYPE_CHECKING:
    from collections.abc import Sequence

    from klamm.http.message import Handler, Request, Response
    from klamm.runtime.network import Network
    from klamm.runtime.reply import Reply
    from klamm.server.broker import Broker

_TIMEOUT_MS: Final = 30_000
_READ: Final = re.compile(r"/topics/(?P<topic>[^/]+)/records")
_PRODUCED: Final = re.compile(r"(?:/v3/clusters/[^/]+)?/topics/(?P<topic>[^/]+)(?:/partitions/\d+)?(?:/records)?")


class RestService(HttpService):
    title = "REST API"
    is_for_applications = True
    paths = frozenset({"topics", "brokers", "v3"})

    def __init__(self, broker: Broker, network: Network, registry: Handler | None) -> None:
        """Create the service. `registry` is the handler of this broker's Schema Registry, or None if none runs."""
        self._steps = Scope(broker.runtime.steps)
        self._cluster = ClusterClient(broker, "klamm-rest", _TIMEOUT_MS)
        self._api = RestApi(self._cluster, Schemas(registry, broker.runtime), self._steps)

    def needs(self, request: Request) -> Sequence[tuple[Operation, Resource]]:
        """Return the permissions that a request needs.

        Producing needs only WRITE on the topic, and reading records needs only READ. All other requests need the HTTP
        service's default permissions.
        """
        paths, operation = (_PRODUCED, Operation.WRITE) if request.method == "POST" else (_READ, Operation.READ)
        matched = paths.fullmatch(request.path)
        if matched is None:
            return super().needs(request)
        return ((operation, Resource(ResourceType.TOPIC, unquote(matched["topic"]))),)

    def can_be_held(self, request: Request) -> bool:
        return True

    def respond(self, request: Request) -> Response | Reply[Response]:
        return self._api(request)

    async def stop(self) -> None:
        self._steps.close()
        self._cluster.close()
