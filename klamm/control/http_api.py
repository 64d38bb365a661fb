"""The controls over HTTP: `POST /control/NAME` with the arguments as a JSON object.

The port belongs to the process that started the nodes, so it stays open while they are down. A running broker
authenticates and authorizes each request, as it does for its own HTTP services.
"""

from __future__ import annotations

import asyncio
import hashlib
import hmac
import json
import logging
from functools import partial
from typing import TYPE_CHECKING, Any, Final

from klamm import __version__
from klamm.control.declarations import CONTROLS
from klamm.control.dispatch import describe, run_control
from klamm.control.errors import BAD_ARGUMENT, CONFLICT, NOT_FOUND, WARNINGS_HEADER, ControlError, Warned
from klamm.control.node_context import per_engine
from klamm.control.results import Record, RecordPage, RequestLog
from klamm.control.runner_declarations import RUNNER_CONTROLS
from klamm.http.cors import OriginPolicy
from klamm.http.message import Handler, Request, Response, pipeline
from klamm.http.server import HttpServer
from klamm.kproto.errors import KafkaError
from klamm.kproto.request import ANONYMOUS
from klamm.runtime.reply import Reply
from klamm.runtime.steps import MS_PER_TURN, Work, waited
from klamm.schemas.record_json import LENIENT, as_json
from klamm.server.config.authorizer_settings import authorizer_settings
from klamm.server.config.listener_settings import ListenerSettings
from klamm.server.config.sources.client_listener import advertised_host
from klamm.server.http_services import HttpService, http_listener, requires_authentication
from klamm.server.security.permissions import authorizer_of
from klamm.system.addresses import Address, address_text
from klamm.system.tcp import LOOPBACK_HOSTS
from klamm.system.text_files import decode_text

if TYPE_CHECKING:
    from collections.abc import Iterable, Sequence

    from klamm.control.call import ControlledCluster
    from klamm.control.node_context import NodeContext
    from klamm.runtime.clock import Clock
    from klamm.runtime.network import Network, TlsContext
    from klamm.schemas.record_json import DecodedRecord
    from klamm.server.broker import Broker
    from klamm.server.config.broker_config import BrokerConfig

log = logging.getLogger(__name__)

_ROOT: Final = "/control"
_CLUSTER: Final = "/cluster"
ALLOWED: Final = Response(204)
_ADMITTED_MAX: Final = 1000


class ControlPort:
    """The HTTP server for controls. The constructor raises ConfigError.

    - `config` is a broker's config, whose TLS settings the server uses.
    - `hosts` are the host names to accept (--http-host).
    - If there is a `secret`, every path must begin with the secret, and the port has neither TLS nor authentication.
    """

    def __init__(
        self,
        cluster: ControlledCluster,
        network: Network,
        config: BrokerConfig,
        hosts: Sequence[str] = (),
        secret: str = "",
    ) -> None:
        self._cluster, self._tls = cluster, None if secret else _tls_of(config, cluster.clock)
        self._prefix = secret and f"/{secret}"
        handler = pipeline([_refuse_pages, OriginPolicy(hosts=hosts)], self._respond)
        self._server = HttpServer(network, cluster.clock, handler, tls=self._tls)
        self._is_protected = _is_protected(config)
        self._tasks: set[asyncio.Task[Response]] = set()
        self._admitted: set[bytes] = set()
        """The hashes of the credentials that a broker has accepted, each with its client's host, which ACLs can name.

        They are remembered so that these credentials still work while no broker is running.
        """

    async def open(self, address: Address) -> str:
        """Start listening, and return the base URL. Raises OSError."""
        port = await self._server.start(*address)
        url = f"{'http' if self._tls is None else 'https'}://{address_text(advertised_host(address.host), port)}"
        log.info("controls: %s%s", url, _ROOT)
        if not self._is_protected and address.host not in LOOPBACK_HOSTS and not address.host.startswith("127."):
            log.warning("anyone who reaches port %d can delete all data; --secure requires an administrator", port)
        return url + self._prefix

    async def close(self) -> None:
        await self._server.close()
        for task in self._tasks:
            task.cancel()
        await asyncio.gather(*self._tasks, return_exceptions=True)

    def _respond(self, request: Request) -> Reply[Response]:
        reply, task = Reply[Response](), asyncio.ensure_future(self._serve(request))

        def done(_: object) -> None:
            self._tasks.discard(task)
            if not task.cancelled():
                error = task.exception()
                reply.resolve(error if isinstance(error, Exception) else task.result())

        self._tasks.add(task)
        task.add_done_callback(done)
        return reply

    async def _serve(self, request: Request) -> Response:
        if self._prefix:
            if not hmac.compare_digest(request.path[: len(self._prefix)].encode(), self._prefix.encode()):
                return _error(ControlError(403, "this port needs the whole URL that `klamm embed` has printed"))
            request = request._replace(path=request.path.removeprefix(self._prefix))
        elif (refusal := await self._refusal(request._replace(body=b""))) is not None:
            return refusal
        root, _, name = request.path.rstrip("/").rpartition("/")
        try:
            if request.path.rstrip("/") in ("", _ROOT):
                if request.method not in ("GET", "HEAD"):
                    return _not_allowed("the list of controls takes GET", "GET, HEAD")
                return _json(200, {name: describe(name) for name in CONTROLS})
            if request.path.rstrip("/") == _CLUSTER:
                if request.method not in ("GET", "HEAD"):
                    return _not_allowed("the cluster's addresses take GET", "GET, HEAD")
                return _json(200, self._addresses())
            if root != _ROOT:
                raise ControlError(NOT_FOUND, f"{request.path} is not served here: controls are at {_ROOT}/NAME")
            if request.method != "POST" and (name in CONTROLS or name in RUNNER_CONTROLS):
                return _not_allowed("controls take POST", "POST")
            result = await run_control(self._cluster, name, _arguments(request))
            if isinstance(result, Warned):
                response = await self._response(result.result)
                return response._replace(
                    headers=[(WARNINGS_HEADER, json.dumps([each.text for each in result.findings]))]
                )
            return await self._response(result)
        except ControlError as error:
            return _error(error)

    async def _response(self, result: Any) -> Response:
        if isinstance(result, list) and result and isinstance(result[0], tuple):  # records
            return await self._array(map(_record_json, result))
        if isinstance(result, RecordPage):
            head = f'{{"cursor": {result.cursor}, "is_first": {json.dumps(result.is_first)}, "records": '
            return await self._array(map(_record_json, result.records), head.encode(), b"}")
        if isinstance(result, RequestLog):
            around = b'{"dropped": %d, "requests": ' % result.dropped, b"}"
            return await self._array((json.dumps(each).encode() for each in result), *around)
        return _json(200, result)

    def _addresses(self) -> dict[str, Any]:
        """Describe the cluster to a program that attaches. By default the client settings name only the brokers."""
        fields: dict[str, Any] = {**self._cluster.addresses(), "version": __version__}
        fields.pop("control", None)
        if self._prefix:
            fields |= self._cluster.private_fields
        for name in "client_config", "client_properties":  # a node may have been relocated since the startup
            fields[name] = {**fields.get(name, {}), "bootstrap.servers": fields["bootstrap_servers"]}
        brokers, available = self._cluster.brokers, self._cluster.available_brokers
        if "registry" in fields and available and available[0] is not brokers[0]:
            fields["available_registry"] = fields["registry"].split(",")[brokers.index(available[0])]
        return fields

    async def _array(self, items: Iterable[bytes], before: bytes = b"", after: bytes = b"") -> Response:
        """Join lazily encoded items into a JSON array, pausing regularly so that the event loop is not blocked."""
        clock, pieces = self._cluster.clock, []
        pause_ms = clock.monotonic_ms() + MS_PER_TURN
        for each in items:
            pieces.append(each)
            if clock.monotonic_ms() > pause_ms:
                turn = Reply[None]()
                clock.call_soon(partial(turn.resolve, None))
                await turn
                pause_ms = clock.monotonic_ms() + MS_PER_TURN
        return Response(200, b"%s[%s]%s\n" % (before, b", ".join(pieces), after), "application/json")

    async def _refusal(self, request: Request) -> Response | None:
        credentials = request.headers.get("authorization", ""), request.certificate, request.peer
        digest = hashlib.sha256(repr(credentials).encode()).digest()
        try:
            verdict = await self._cluster.new_call(0).run_on_any_broker(_authorize, request)
        except (ControlError, KafkaError):
            if digest in self._admitted or not self._is_protected:
                return None
            return _error(ControlError(CONFLICT, "no broker is running that could check who you are"))
        if verdict != ALLOWED:
            self._admitted.discard(digest)
            refusal = _error(ControlError(verdict.status, verdict.problem))
            return refusal._replace(headers=verdict.headers)
        if len(self._admitted) >= _ADMITTED_MAX:
            self._admitted.clear()
        self._admitted.add(digest)
        return None


def _refuse_pages(request: Request, following: Handler) -> Response | Reply[Response]:
    """Refuse requests from web pages. This port serves no pages, so such a request is always cross-site."""
    if "origin" in request.headers or request.headers.get("sec-fetch-site", "none") != "none":
        return _error(ControlError(403, "this request comes from a page of another web site"))
    return following(request)


def _record_json(record: Record | DecodedRecord) -> bytes:
    return json.dumps(as_json(*record)).encode() if isinstance(record, Record) else record.to_json(" ")


def _arguments(request: Request) -> dict[str, Any]:
    """Return the control's arguments from the JSON body and the query string. The body takes precedence."""
    try:
        arguments = LENIENT.decode(decode_text(request.body, "the body")) if request.body.strip() else {}
    except (ValueError, RecursionError) as error:
        raise ControlError(BAD_ARGUMENT, f"the body is not JSON: {error}") from None
    if not isinstance(arguments, dict):
        raise ControlError(BAD_ARGUMENT, 'the body must be a JSON object with the arguments, such as {"by": "8d"}')
    if (types := arguments.pop("types", None)) is not None:
        from klamm.schemas.typed_json import with_types

        try:
            arguments = with_types(arguments, types)
        except (ValueError, RecursionError) as error:
            raise ControlError(BAD_ARGUMENT, str(error)) from None
    return request.parameters() | arguments


def _json(status: int, value: Any) -> Response:
    return Response(status, json.dumps(value).encode() + b"\n", "application/json")


def _error(error: ControlError) -> Response:
    return _json(error.status, {"error": error.message, "saw": error.saw})


def _not_allowed(message: str, allowed: str) -> Response:
    return _error(ControlError(405, message))._replace(headers=[("Allow", allowed)])


def _is_protected(config: BrokerConfig) -> bool:
    """Return whether the control port refuses anonymous clients.

    For example, the result is False for `--secure acl` alone, because anonymous clients are super users there.
    """
    rules = authorizer_settings(config.static)
    refuses_anonymous = rules is not None and ANONYMOUS not in rules.super_users and not rules.allows_without_rules
    return refuses_anonymous or requires_authentication(config, http_listener(config))


def _tls_of(config: BrokerConfig, clock: Clock) -> TlsContext | None:
    listener = http_listener(config)
    if not listener.security_protocol.endswith("SSL"):
        return None
    from klamm.server.security.tls.context import CurrentTls
    from klamm.server.security.tls.stores import StoreSettings

    settings = ListenerSettings(config.static, listener.name, listener.security_protocol)
    return CurrentTls(StoreSettings(settings.get, settings.name, config.java_properties), clock).context


# -- inside a broker --


class _Gate(HttpService):
    """Authenticates a control request. Responds with `ALLOWED` if the user is an administrator."""

    def __init__(self, broker: Broker) -> None:
        self.check: Handler = self.respond
        if http_listener(broker.config).security_protocol != "PLAINTEXT" or authorizer_of(broker) is not None:
            from klamm.server.security.http_access import HttpAccess

            access = HttpAccess(broker)
            self.check = pipeline([access.identify], access.guarded(self))

    def respond(self, request: Request) -> Response:
        return ALLOWED


@per_engine(lambda engine: engine.authorize)
def _authorize(context: NodeContext, request: Request) -> Work[Response]:
    verdict: Response = yield from waited(context.singleton(_Gate).check(request))
    return verdict
