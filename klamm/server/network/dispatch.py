"""Dispatches a listener's requests to their handlers.

A request takes a fast path if possible, and otherwise goes through all the steps of a `RequestCall`.
"""

from __future__ import annotations

from copy import copy
from functools import partial
from types import GeneratorType
from typing import TYPE_CHECKING, Any, Final

from klamm import native
from klamm.kproto import apis, errors
from klamm.kproto.errors import ProtocolError
from klamm.kproto.frame import SCRATCH_BYTES, read_api, read_request_header, response_prefix
from klamm.kproto.request import LongPoll, RequestContext
from klamm.kproto.schema import Message, RecordBytes
from klamm.runtime.reply import Reply
from klamm.runtime.steps import Scope, resumed
from klamm.server.handlers.api_versions import client_library
from klamm.server.network.address_hint import LOOKUPS
from klamm.server.network.call import RequestCall
from klamm.server.network.error_responses import error_response
from klamm.server.network.header_policies import HeaderPolicies
from klamm.server.network.request_counts import is_service
from klamm.server.network.responses import encode_response
from klamm.server.network.routes import KnownHeader, Route, find_route
from klamm.system.descriptors import importing

if TYPE_CHECKING:
    from klamm.runtime.steps import Work
    from klamm.server.broker import Broker
    from klamm.server.network.address_hint import AddressHint
    from klamm.server.network.connection import Connection
    from klamm.server.network.responses import Encoded
    from klamm.server.network.routes import HandlerResult
    from klamm.system.port_map import Locators

GREETING_BYTES_MAX: Final = 512
_CLIENT_ID_AT: Final = 8


class AcksZeroError(ProtocolError):
    """A Produce request with acks=0 failed. There is no response, so the connection is closed to notify the client."""


class Dispatcher:
    """Serves the requests of one listener with one broker's handlers.

    - `kind` is the listener type, `apis.BROKER` or `apis.CONTROLLER`.
    - `steps` runs the requests that take several steps. The node closes it at shutdown.
    - `reached` works out the address to advertise to each client. If it is None, clients get the registered addresses.
    - `hint`, if given, warns about clients that cannot reach the advertised address.
    """

    def __init__(
        self,
        broker: Broker,
        listener_name: str,
        kind: int,
        steps: Scope | None = None,
        reached: Locators | None = None,
        hint: AddressHint | None = None,
    ) -> None:
        self._broker = broker
        self.listener_name = listener_name
        self._kind = kind
        self._policies = HeaderPolicies(broker, kind)
        self._steps = steps or Scope(broker.runtime.steps)
        self._reached, self._hint = reached, hint
        self._produces: dict[int, Reply[None]] = {}
        """The latest Produce request of each connection that takes several steps and has not taken effect yet.

        The key is the connection id.
        """

    def connected(self, connection: Connection) -> bool:
        """Return whether to accept a new connection."""
        return True

    def half_closed(self, connection: Connection) -> None:
        """Treat EOF as a disconnect.

        This releases a dead share consumer's records without waiting for its pending ShareFetch to end.
        """
        self.disconnected(connection)

    def disconnected(self, connection: Connection) -> None:
        """Drop the fault rule state and share sessions of a closed connection."""
        policies = self._broker.policies
        if policies is not None and policies.faults is not None:
            policies.faults.forget_connection(connection.id)
        if self._broker.has_shares:
            self._broker.shares.disconnected(self.listener_name, connection.id)

    def serve(self, connection: Connection, frame: memoryview) -> Encoded | Reply[Encoded]:
        """Serve one request. Raises ProtocolError in the cases where Kafka would close the connection.

        This is the fast path, for small requests that no policy, such as a quota or a fault rule, applies to. Any other
        request is handed to a `RequestCall` before it has had any effect.
        """
        key, version, correlation_id = read_api(frame)
        header = connection.known_headers.get(key)
        if header is None or header.version != version or frame[_CLIENT_ID_AT : header.body_at] != header.data:
            if self._broker.runtime.is_isolated and self._is_from_node(frame):
                connection.abort()
                return []
            route, high = self._route(key, frame)
            if not route.api.low <= version <= high:
                return _unsupported(route.api, version, high, frame, correlation_id)
            header = self._parse_header(connection, route, frame)
        header.count.requests += 1
        route, broker = header.route, self._broker
        follows_slow_produce = route.is_pipelined and connection.id in self._produces
        if len(frame) > route.direct_bytes or follows_slow_produce:
            return self._call(connection, header, frame, correlation_id)
        request: Message | None = None
        if broker.policies is not None and not self._needs_no_policy(header):
            request = self._policies.allowed_fetch(header, frame)
            if request is None:
                return self._call(connection, header, frame, correlation_id)
        try:
            if route.handle_cached is not None:
                result: Any = route.handle_cached(broker, header.context, bytes(frame[header.body_at :]))
            else:
                # A frame in the scratch buffer is valid only until this returns. Produce needs no copy, because the log
                # writes batches of this size immediately.
                if request is None:
                    body = frame if key == apis.PRODUCE else frame.tobytes()
                    request, _ = route.request.decode_from(body, header.body_at, version)
                result = route.handle(broker, header.direct_context, request)
            if type(result) is GeneratorType:
                try:
                    result = resumed(result, next(result))
                except StopIteration as done:  # most handlers finish in their first step
                    result = done.value
        except Exception as error:
            result = error_response(route, version, error, request)
        if type(result) is not Reply:
            return self._encoded(header, correlation_id, request, result)
        later: Reply[Encoded] = Reply()
        result.then(partial(self._resolved, later, header, correlation_id, request))
        return later

    def _encoded(
        self, header: KnownHeader, correlation_id: int, request: Message | None, result: HandlerResult
    ) -> Encoded | Reply[Encoded]:
        """Encode a handler's result. A short response is encoded at once, and anything else by a `RequestCall`."""
        route, version = header.route, header.version
        if type(result) is bytes:
            return [response_prefix(len(result), correlation_id, version >= route.tagged_from) + result]
        if result is None:
            return []
        if isinstance(result, Message) and (route.has_short_responses or route.is_short(result)):
            try:
                chunks = encode_response(result, version, correlation_id, version >= route.tagged_from)
            except ProtocolError:
                pass  # the `RequestCall` below turns this into an error response
            else:
                if (watch := self._broker.request_counts.watch) is not None:
                    watch(header.context, result)
                return chunks
        call = RequestCall(self._broker, header, correlation_id=correlation_id)
        call.request = request
        return self._steps.begin(call.serve(result))

    def _resolved(
        self, later: Reply[Encoded], header: KnownHeader, correlation_id: int, request: Message | None, result: Any
    ) -> None:
        """Encode a delayed result, such as the response to a long poll or to a Produce that waited for acks.

        This runs as a plain callback, which avoids a task and another event loop iteration.
        """
        try:
            if isinstance(result, Exception):
                result = _raised(result)
            chunks = self._encoded(header, correlation_id, request, result)
        except Exception as error:
            later.resolve(error)
        else:
            if isinstance(chunks, Reply):
                chunks.then(later.resolve)
            else:
                later.resolve(chunks)

    def _needs_no_policy(self, header: KnownHeader) -> bool:
        """Return whether no ACL, quota, fault rule or observer applies to the next request with this header."""
        policies = self._policies.undisturbed(header)
        if policies is None:
            return False
        return policies.authorizer is None or header.route.handle_cached is not None

    def _is_from_node(self, frame: memoryview) -> bool:
        """Return whether a request is from another node. Brokers often share their listener with the clients."""
        return self._kind == apis.CONTROLLER or is_service(read_request_header(frame).client_id)

    def _route(self, key: int, frame: memoryview) -> tuple[Route, int]:
        """Return a request's route and the highest version that its client may use. Raises ProtocolError."""
        route = find_route(key, self._kind)
        if route is None:
            raise ProtocolError(f"API key {key} is not served on this listener")
        if self._broker.version_limits is None or self._kind != apis.BROKER:
            return route, route.api.high
        return route, self._broker.highest_version(key, read_request_header(frame).client_id)

    def _parse_header(self, connection: Connection, route: Route, frame: memoryview) -> KnownHeader:
        """Parse a request header and cache it on the connection for later requests."""
        key, version, _, client_id, body_at = read_request_header(frame)
        reached = None if self._reached is None else self._reached.of(connection.transport)
        lookups = None
        if self._hint is not None:
            if key not in LOOKUPS:
                self._hint.connected(connection.client_host)
            elif apis.API_VERSIONS in connection.known_headers and not is_service(client_id):
                lookups = self._hint
        if self._broker.is_lenient and connection.long_poll is None:
            connection.long_poll = LongPoll()
        context = RequestContext(
            key,
            version,
            client_id,
            connection.client_host,
            self.listener_name,
            connection.id,
            connection.principal,
            reached=reached,
            lookups=lookups,
            is_encrypted=connection.is_encrypted,
            is_token=connection.is_token,
            long_poll=connection.long_poll,
        )
        if key == apis.API_VERSIONS:
            connection.greeting = version, bytes(frame[body_at : body_at + GREETING_BYTES_MAX])
            if connection.long_poll is not None:
                connection.long_poll.library = client_library(connection.greeting)
        count = self._broker.request_counts.of(key, version, client_id)
        header = KnownHeader(route, context, count, bytes(frame[_CLIENT_ID_AT:body_at]), body_at)
        connection.known_headers[key] = header
        if key == apis.FETCH and native.IS_ON:
            header.direct_context = copy(context)
            header.direct_context.may_be_native = True
        elif key == apis.PRODUCE and native.IS_ON:
            with importing():
                from klamm.server.network.produce_shortcut import ProduceShortcut

            connection.shortcut = ProduceShortcut(self._broker, self._policies, header, connection)
        return header

    def _call(
        self, connection: Connection, header: KnownHeader, frame: memoryview, correlation_id: int
    ) -> Encoded | Reply[Encoded]:
        call = RequestCall(self._broker, header, self._policies.of(header), len(frame), correlation_id, connection)
        is_produce = header.route.is_pipelined
        body: RecordBytes = frame
        # Copy it out of the scratch buffer. Produce needs a writable copy, because the log writes offsets into batches.
        if len(frame) <= SCRATCH_BYTES:
            body = memoryview(bytearray(frame)) if is_produce else bytes(frame)
        work = call.handle(body)
        if is_produce:
            work = self._after_previous_produce(connection, work)
        return self._steps.begin(call.serve(work))

    def _after_previous_produce(self, connection: Connection, work: Work[HandlerResult]) -> Work[HandlerResult]:
        """Run `work` once the connection's previous Produce request has taken effect, to keep batches in order.

        If an earlier request has failed with an error that closes the connection, `work` is dropped. Kafka reads one
        request at a time, so it would not have read this one.
        """
        previous = self._produces.get(connection.id)
        applied = self._produces[connection.id] = Reply[None]()
        try:
            if previous is not None:
                yield previous
                yield  # unwind the previous request's stack, or a long pipeline would recurse deeply
                if connection.has_failed_request:
                    return None
                # A small request appends in this step, after its socket read. So wake the waiting fetches afterwards.
                self._broker.runtime.steps.queue(self._broker.replicas.read_done)
            return (yield from work)
        finally:
            if self._produces.get(connection.id) is applied:
                del self._produces[connection.id]
            applied.resolve(None)


def _raised(error: Exception) -> Reply[Any]:
    """Wrap an error as a handler result, which a `RequestCall` turns into an error response."""
    failed: Reply[Any] = Reply()
    failed.resolve(error)
    return failed


def _unsupported(api: apis.Api, version: int, high: int, frame: memoryview, correlation_id: int) -> Encoded:
    """Respond to an ApiVersions request whose version is not supported. Raises ProtocolError for any other API.

    The response is UNSUPPORTED_VERSION in v0 format, which makes the client retry. If the broker supports v3, the
    response includes the broker's version range for ApiVersions (KIP-511).
    """
    if api.key != apis.API_VERSIONS:
        served = f"{api.low} to {high} are" if api.low <= high else "none is"
        reason = "" if high == api.high else ", by klamm.api.versions"
        raise ProtocolError(f"{api.name} version {version} is not served ({served}{reason})")
    from klamm.kproto.messages.api_versions import ApiVersionsResponse

    read_request_header(frame)
    own = ApiVersionsResponse.ApiVersion(api_key=api.key, min_version=api.low, max_version=high)
    response = ApiVersionsResponse(error_code=errors.UNSUPPORTED_VERSION, api_keys=[own] if high >= 3 else [])
    return encode_response(response, 0, correlation_id, 0)
