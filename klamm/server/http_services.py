"""Hosts a node's HTTP services, each on its own port or several on a shared one."""

from __future__ import annotations

import logging
from collections import deque
from collections.abc import Sequence
from functools import partial
from typing import TYPE_CHECKING, ClassVar

from klamm.http.message import Handler, Request, Response, Step, pipeline, text_response, with_headers
from klamm.http.server import HttpServer
from klamm.runtime.network import check_port
from klamm.runtime.reply import Reply, mapped
from klamm.runtime.steps import Work, waited
from klamm.server.config.sources.client_listener import advertised_host
from klamm.server.http_watch import HttpWatch
from klamm.server.security.node_secret import is_for_nodes
from klamm.server.security.permissions import CLUSTER, Operation, Resource
from klamm.server.service import Service
from klamm.system.addresses import Address, address_text, port_chosen_by

if TYPE_CHECKING:
    from klamm.http.cors import OriginPolicy
    from klamm.metadata.image.image import MetadataDelta, MetadataImage
    from klamm.runtime.clock import Clock
    from klamm.runtime.network import Network
    from klamm.server.broker import Broker
    from klamm.server.config.broker_config import BrokerConfig
    from klamm.server.config.listeners import Endpoint
    from klamm.server.network.injected_fault import BrokerFaults
    from klamm.server.security.http_access import HttpAccess

log = logging.getLogger(__name__)


def requires_authentication(config: BrokerConfig, listener: Endpoint) -> bool:
    """Return whether a listener requires authentication, by SASL or a client certificate."""
    protocol = listener.security_protocol
    return protocol.startswith("SASL_") or (
        protocol == "SSL" and config.get("ssl.client.auth", listener.name) == "required"
    )


def http_listener(config: BrokerConfig) -> Endpoint:
    """Return the listener whose TLS and authentication settings the HTTP services use.

    This is the first client listener that requires authentication. If there is none, it is the first listener with TLS,
    or else the first listener.
    """
    listeners = [each for each in config.listeners.broker if not is_for_nodes(config, each.name)]
    with_users = [each for each in listeners if requires_authentication(config, each)]
    encrypted = [each for each in listeners if each.security_protocol == "SSL"]
    return (with_users or encrypted or config.listeners.broker)[0]


class HttpUsage:
    """Request statistics of one HTTP service: the request count and the latest latencies."""

    def __init__(self) -> None:
        self.requests = 0
        self.recent_ms: deque[float] = deque(maxlen=1000)
        self.server: HttpServer | None = None
        """The HTTP server on the service's port."""


class HttpService(Service):
    """The base class of services that handle HTTP requests. `open` is called before the first request."""

    title: ClassVar[str]
    """The service's name in log messages."""
    paths: ClassVar[frozenset[str]]
    """The first segments of the URL paths that this service handles, where "" stands for `/`.

    If several services share a port, requests are routed by these segments.
    """
    start_page: ClassVar[str] = ""
    """The URL to which a browser is redirected when it opens `/` on a port that several services share.

    The URL is relative, because a proxy may add a path prefix.
    """
    is_for_applications: ClassVar[bool] = False
    """Whether applications use the service, so that its errors belong in the report of a failed test."""

    usage: HttpUsage

    def needs(self, request: Request) -> Sequence[tuple[Operation, Resource]]:
        """Return the permissions that a request needs if ACLs are enabled. The default is Alter on the cluster."""
        return ((Operation.ALTER, CLUSTER),)

    def can_be_held(self, request: Request) -> bool:
        """Return whether the request must wait while the broker pauses client requests, such as during a `reset`."""
        return False

    def intercept(self, request: Request, following: Handler) -> Response | Reply[Response]:
        """Act as middleware for the requests from the service's port, but not for direct calls of `respond`."""
        return following(request)

    def respond(self, request: Request) -> Response | Reply[Response]:
        """Handle a request. If services share the port, only requests for this service's `paths` arrive here."""
        raise NotImplementedError

    def on_listening(self, address: Address) -> None:
        """Called once clients can connect to `address`, which has the port that was actually bound."""


class HttpPort(Service):
    """A listening HTTP socket and its services. The node opens it after the services, and stops it before them."""

    def __init__(
        self,
        broker: Broker,
        network: Network,
        address: Address,
        services: Sequence[HttpService],
        sites: OriginPolicy,
        access: HttpAccess | None = None,
        option: str = "--http",
    ) -> None:
        """Create the port without opening it. `access` is None if the services need neither TLS nor authentication."""
        self._address, self._services, self._access = address, services, access
        self._network, self._option = network, option
        handlers = [
            _held(broker, service, pipeline([service.intercept], _measured(service, broker.clock, access)))
            for service in services
        ]
        handler = handlers[0] if len(services) == 1 else by_path(services, handlers)
        watch = HttpWatch(broker, services, has_tls=access is not None and access.tls is not None)
        steps: list[Step] = [watch, sites]
        if access is not None:
            steps.append(access.identify)
        self._scheme = "http" if access is None or access.tls is None else "https"
        tls = None if access is None else access.tls
        self._server = HttpServer(network, broker.clock, pipeline(steps, handler), tls=tls)
        self._server.on_closed = watch.closed
        for service in services:
            service.usage.server = self._server
        self.is_protected = access is not None
        self.url = ""
        """The base URL for clients, without a trailing slash. It is set when the port opens."""

    async def check_address(self) -> None:
        with port_chosen_by(self._option):
            await check_port(self._network, *self._address)

    async def open(self) -> None:
        host, port = self._address
        with port_chosen_by(self._option):
            address = Address(advertised_host(host), await self._server.start(host, port))
        self.url = f"{self._scheme}://{address_text(*address)}"
        for service in self._services:
            service.on_listening(address)
            log.info("%s: %s%s", service.title, self.url, "" if self._access is None else self._access.description)

    def on_image(self, delta: MetadataDelta, image: MetadataImage) -> None:
        before = delta.image
        is_changed = before.acls is not image.acls or before.scram_credentials is not image.scram_credentials
        if is_changed and self._access is not None:
            self._access.end_refused_streams()

    async def stop(self) -> None:
        await self._server.close()


def _held(broker: Broker, service: HttpService, handler: Handler) -> Handler:
    """Wrap `handler`, so that a request waits while the broker pauses client requests."""

    def later(request: Request, faults: BrokerFaults) -> Work[Response]:
        yield from faults.admitted(None)
        return (yield from waited(handler(request)))

    def respond(request: Request) -> Response | Reply[Response]:
        faults = None if broker.policies is None else broker.policies.faults
        if faults is not None and faults.is_held(None) and service.can_be_held(request):
            return broker.runtime.steps.begin(later(request, faults))
        return handler(request)

    return respond


def _measured(service: HttpService, clock: Clock, access: HttpAccess | None) -> Handler:
    """Return the service's handler, wrapped to check permissions and to record request statistics."""
    usage = service.usage = HttpUsage()
    handler = service.respond if access is None else access.guarded(service)

    def respond(request: Request) -> Response | Reply[Response]:
        begun_ms = clock.monotonic_ms()
        usage.requests += 1
        response = handler(request)
        if isinstance(response, Reply):
            response.then(lambda _: usage.recent_ms.append(clock.monotonic_ms() - begun_ms))
        else:
            usage.recent_ms.append(clock.monotonic_ms() - begun_ms)
        return response

    return respond


def by_path(services: Sequence[HttpService], handlers: Sequence[Handler]) -> Handler:
    """Return a handler that routes by path on a shared port. If services claim the same path, the first one wins."""
    by_segment = {
        path: handler
        for service, handler in reversed(list(zip(services, handlers, strict=True)))
        for path in service.paths
    }

    start_page = next((service.start_page for service in services if service.start_page), "")

    def respond(request: Request) -> Response | Reply[Response]:
        if request.path != "/" or not start_page:
            return route(request)
        response = Response(302, headers=[("Location", start_page)]) if _is_navigation(request) else route(request)
        return mapped(response, partial(with_headers, [("Vary", "Accept")]))

    def route(request: Request) -> Response | Reply[Response]:
        handler = by_segment.get(request.path.partition("/")[2].partition("/")[0])
        if handler is None:
            known = ", ".join(f"/{path}" for path in sorted(by_segment))
            return text_response(404, f"{request.path} is not served here; paths begin with {known}")
        return handler(request)

    return respond


def _is_navigation(request: Request) -> bool:
    """Return whether the request comes from a browser that is opening a page.

    Such a request accepts `text/html`. Java's HttpURLConnection does too, so requests whose Accept header also has
    Java's `image/gif` are excluded.
    """
    accepted = request.headers.get("accept", "").lower()
    return request.method in ("GET", "HEAD") and accepted.startswith("text/html") and "image/gif" not in accepted
