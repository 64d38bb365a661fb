"""Runs the console as one of a node's HTTP services."""

from __future__ import annotations

import logging
import socket
import sys
from typing import TYPE_CHECKING, Final

from klamm.console.guard import Guard, for_registry
from klamm.console.peers import Peers
from klamm.console.remote_password import USER, RemotePassword
from klamm.http.cors import OriginPolicy, is_loopback
from klamm.http.message import pipeline
from klamm.kproto.uuids import uuid_text
from klamm.observations.own_writes import OwnWrites
from klamm.server.http_services import HttpService
from klamm.server.security.permissions import Operation, Resource, ResourceType
from klamm.system import real_time

if TYPE_CHECKING:
    from collections.abc import Mapping, Sequence

    from klamm.console.api import ConsoleApi
    from klamm.http.message import Request, Response, Step
    from klamm.metadata.image.image import MetadataDelta, MetadataImage
    from klamm.runtime.network import Network
    from klamm.runtime.reply import Reply
    from klamm.server.broker import Broker
    from klamm.system.addresses import Address


log = logging.getLogger(__name__)

PASSWORD_VARIABLE: Final = "KLAMM_CONSOLE_PASSWORD"


class ConsoleService(HttpService):
    """The console's HTTP service.

    - `registry` is the Schema Registry, if one runs.
    - `others` maps the ids of the other brokers to their consoles' addresses.
    - `own_headers` are the HTTP headers with which this node authenticates to those consoles.
    - `is_remote` allows requests from other machines.
    - `password` is the password that clients on other machines must send. By default, one is generated.
    - `asks_users` means that the HTTP port already authenticates clients, so no password is required.
    """

    title = "console"
    paths = frozenset({"console", "api"})
    start_page = "console/"

    def __init__(
        self,
        broker: Broker,
        network: Network,
        registry: HttpService | None = None,
        others: Mapping[int, Address] | None = None,
        *,
        sites: OriginPolicy,
        is_remote: bool = False,
        password: str = "",
        asks_users: bool = False,
        own_headers: Mapping[str, str] | None = None,
    ) -> None:
        addresses = {key: value for key, value in (others or {}).items() if key != broker.node_id}
        peers = Peers(addresses, network, broker.clock, own_headers)
        self._registry = registry
        broker.keep_group_events()
        schemas = None if registry is None else registry.respond
        self._api: ConsoleApi | None = None
        self.own_writes = OwnWrites()
        """What the `produce` control and seeds have written through this broker, for the observations."""
        started_s = real_time.monotonic()

        def new_api() -> ConsoleApi:
            from klamm.console.api import ConsoleApi  # imported on the first request, to keep startup fast
            from klamm.console.observations import Observations

            return ConsoleApi(broker, network, peers, schemas, Observations(broker, peers, self.own_writes, started_s))

        self._new_api = new_api
        self._is_remote, self._host = is_remote, broker.config.listeners.broker[0].host
        steps: list[Step] = [Guard(sites, is_remote=is_remote, machine=socket.gethostname() if is_remote else "")]
        self._new_password = ""
        if is_remote and not asks_users:
            self._new_password = "" if password else uuid_text(broker.entropy.uuid())
            steps.append(RemotePassword(password or self._new_password))
        elif password:
            reason = "the console asks for a user of the broker" if is_remote else "it requires --console-remote"
            log.warning("%s is ignored: %s", PASSWORD_VARIABLE, reason)
        self._handler = pipeline(steps, self._serve)

    def needs(self, request: Request) -> Sequence[tuple[Operation, Resource]]:
        """Return the permissions that a request needs, including those for a forwarded Schema Registry request.

        Exports are authorized up front, because a download cannot report an error once it has started.
        """
        if not request.path.startswith("/api/"):
            return []  # `sign_in.py` checks the requests for pages, because its refusal has a way out
        needed = [*super().needs(request)]
        if self._registry is not None and (inner := for_registry(request)) is not None:
            needed += self._registry.needs(inner)
        elif request.path == "/api/export" and (topic := request.parameters().get("topic")):
            needed.append((Operation.READ, Resource(ResourceType.TOPIC, topic)))
        return needed

    def respond(self, request: Request) -> Response | Reply[Response]:
        return self._handler(request)

    def on_listening(self, address: Address) -> None:
        if self._is_remote and (self._host == "localhost" or is_loopback(self._host)):
            log.warning("the console listens on %s only; --host 0.0.0.0 opens the node to other machines", self._host)
        if password := self._new_password:  # not logged, because logs are often stored and shared
            print(f"console for other machines: user {USER}, password {password}", file=sys.stderr, flush=True)

    def _serve(self, request: Request) -> Response | Reply[Response]:
        if self._api is None:
            self._api = self._new_api()
        return self._api(request)

    def on_image(self, delta: MetadataDelta, image: MetadataImage) -> None:
        if self._api is not None:
            self._api.activity.on_delta(delta)

    async def stop(self) -> None:
        if self._api is not None:
            self._api.close()
