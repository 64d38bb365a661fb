"""The steps of a request: decode, inject faults, authorize, handle or forward, throttle, encode.

Any request can go through these steps, whether it comes from a socket (`serve`), in an Envelope, or already decoded
from this node or its HTTP services (`serve_decoded`). `Dispatcher.serve` is a fast path that gives the same results.
"""

from __future__ import annotations

from functools import partial
from typing import TYPE_CHECKING, Any, cast

from klamm.kproto import apis, errors
from klamm.kproto.codec import decode_in_steps
from klamm.kproto.errors import KafkaError, ProtocolError
from klamm.kproto.frame import response_prefix
from klamm.kproto.request import RequestContext
from klamm.kproto.schema import Message
from klamm.server.network.error_responses import error_response_in_steps
from klamm.server.network.policies import NO_POLICIES
from klamm.server.network.request_counts import RequestCount
from klamm.server.network.responses import decoded_response, encode_long_response
from klamm.server.network.routes import KnownHeader, find_route
from klamm.server.network.split_requests import completed, handle_in_chunks
from klamm.server.quotas.throttle import Quota, Usage

if TYPE_CHECKING:
    from collections.abc import Callable, Sequence

    from klamm.kproto.schema import RecordBytes
    from klamm.runtime.reply import Reply
    from klamm.runtime.steps import Work
    from klamm.server.broker import Broker
    from klamm.server.network.connection import Connection
    from klamm.server.network.injected_fault import InjectedFault
    from klamm.server.network.policies import Observer, Policies
    from klamm.server.network.responses import Encoded
    from klamm.server.network.routes import HandlerResult

Response = Message | bytes | None
"""A response, its encoded body, or None for a request that gets no response."""


class RequestCall:
    """Takes one request through all processing steps, from decoding to the encoded response.

    `is_forwarded` means that a broker has forwarded the request to this controller. In that case NOT_CONTROLLER is
    raised instead of being sent as a response, so that the broker retries with another controller.
    """

    __slots__ = (
        "_broker",
        "_correlation_id",
        "_fault",
        "_header",
        "_is_forwarded",
        "_observers",
        "_policies",
        "_refused",
        "_request_bytes",
        "_usage",
        "began_ms",
        "connection",
        "context",
        "handled_ms",
        "request",
        "route",
    )

    def __init__(
        self,
        broker: Broker,
        header: KnownHeader,
        policies: Policies = NO_POLICIES,
        request_bytes: int = 0,
        correlation_id: int = 0,
        connection: Connection | None = None,
        *,
        is_forwarded: bool = False,
    ) -> None:
        self._broker, self._header, self._policies = broker, header, policies
        self._request_bytes, self._correlation_id, self._is_forwarded = request_bytes, correlation_id, is_forwarded
        self.route, self.context, self.connection = header.route, header.context, connection
        self.request: Message | None = None
        """The decoded request, or None until it is decoded."""
        self._fault: InjectedFault | None = None
        self._refused: Sequence[Any] = ()
        """The results for topics that the controller mutation quota has rejected."""
        self._usage = None
        if policies.quotas is not None:
            self._usage = Usage(broker.clock, request_bytes, has_connection=connection is not None)
        self._observers: Sequence[Observer] = policies.observers
        if self._observers:
            self._observers = [each for each in policies.observers if each.wants(self.context)]
        if self._observers:
            self.began_ms = self.handled_ms = broker.clock.monotonic_ms()
            """The times at which the request arrived and its handler finished.

            Request observers, such as metrics, read them.
            """
            for observer in self._observers:
                observer.began(self)

    def serve(self, handling: HandlerResult) -> Work[Encoded]:
        """Complete a request, and return the chunks of the response to send.

        `handling` is the handler's result, which comes from `handle` or directly from a handler. Raises ProtocolError
        if the connection must be closed.
        """
        try:
            response = yield from self.respond(handling)
            chunks = yield from self.encode(response)
            if self._fault is not None:
                chunks = yield from self._fault.on_response_bytes(chunks)
            return chunks
        except ProtocolError as error:
            if (watch := self._broker.request_counts.watch) is not None:
                watch(self.context, error)
            raise
        finally:
            if self._fault is not None:
                self._fault.mark_applied()

    def serve_decoded(self, request: Message, handler: Callable[[Any], HandlerResult] | None = None) -> Work[Message]:
        """Serve an already decoded request and return the response. `handler`, if given, replaces the route's handler.

        Raises KafkaError in the cases where a client on a socket would get no response.
        """
        self.request = request
        try:
            response = yield from self.respond(self._measured(self._apply_policies(request, None, handler)))
            if self._fault is not None:
                chunks = yield from self.encode(response)
                if chunks != (yield from self._fault.on_response_bytes(chunks)):
                    response = None
        except ProtocolError as error:
            raise KafkaError(errors.NETWORK_EXCEPTION, str(error)) from None
        finally:
            if self._fault is not None:
                self._fault.mark_applied()
        if response is None:
            raise KafkaError(errors.REQUEST_TIMED_OUT)
        return (yield from decoded_response(response, self.route, self.context.api_version))

    def handle(self, frame: RecordBytes) -> Work[HandlerResult]:
        """Run the steps up to and including the handler.

        Afterwards the request has taken effect, but its response may still be pending.
        """
        return self._measured(self._handle(frame))

    def respond(self, handling: HandlerResult) -> Work[Response]:
        """Wait for the response and apply throttling. Raises ProtocolError if the connection must be closed."""
        response: Response = None
        try:
            response = self._throttle((yield from self._completed(handling)))
            if self._observers and response is not None:
                response = yield from decoded_response(response, self.route, self.context.api_version)
            if (watch := self._broker.request_counts.watch) is not None and not self._is_forwarded:
                if self._forwards and isinstance(response, bytes):
                    response = yield from decoded_response(response, self.route, self.context.api_version)
                watch(self.context, response)
            return response
        finally:
            for observer in self._observers:
                observer.ended(self, response if isinstance(response, Message) else None)

    # -- up to the handler

    def _measured(self, work: Work[HandlerResult]) -> Work[HandlerResult]:
        """Measure the time of `work` for the request quota.

        Forwarded requests are measured by the controller instead.
        """
        return work if self._usage is None or self._forwards else self._usage.measured(work)

    @property
    def _forwards(self) -> bool:
        return self.route.is_forwarded and not self._is_forwarded

    def _handle(self, frame: RecordBytes) -> Work[HandlerResult]:
        if self._forwards and self._policies.faults is None and not self._observers:
            return (yield from self._forward(bytes(frame)))  # nothing here needs the decoded request
        request = yield from self._decode(frame)
        forwarded = bytes(frame) if self._forwards else None
        del frame
        result = yield from self._apply_policies(request, forwarded)
        if self._observers:
            self.handled_ms = self._broker.clock.monotonic_ms()
        return result

    def _decode(self, frame: RecordBytes) -> Work[Message]:
        version = self.context.api_version
        request, _ = yield from decode_in_steps(self.route.request, frame, self._header.body_at, version)
        self.request = request
        return cast(Message, request)

    def _apply_policies(
        self, request: Message, forwarded: bytes | None, handler: Callable[[Any], HandlerResult] | None = None
    ) -> Work[HandlerResult]:
        route, context, broker, policies = self.route, self.context, self._broker, self._policies
        if policies.faults is not None:
            fault = self._fault = yield from policies.faults.fault_for(context, request, self.connection)
            if fault is not None:
                passed = yield from fault.on_request(self._request_bytes)
                if passed is None:
                    return fault.own_response
                if forwarded is not None and passed is not request:
                    forwarded = forwarded[: self._header.body_at] + passed.encode(context.api_version)
                request = passed
        if forwarded is not None:
            return (yield from self._forward(forwarded))
        is_response_inspected = policies.faults is not None or self._usage is not None or bool(self._observers)
        handler_context = context if is_response_inspected else self._header.direct_context
        handle = handler or partial(route.handle, broker, handler_context)
        if policies.authorizer is not None:
            from klamm.server.security.authorizer import handle_allowed

            handle = partial(handle_allowed, policies.authorizer, broker, route, context, handle)
        if self._usage is not None and route.row.quota is Quota.CONTROLLER_MUTATION:
            assert policies.quotas is not None
            topics, default_count = broker.metadata.image.topics, broker.config.int("num.partitions")
            request, self._refused = policies.quotas.admit(context, self._usage, request, topics, default_count)
        return (yield from handle_in_chunks(route, context.api_version, request, handle, self._is_wanted))

    def _is_wanted(self) -> bool:
        return self.connection is None or self.connection.is_open

    def _forward(self, frame: bytes) -> Work[Response]:
        """Forward the request to the controller, and return the response.

        The controller, not this broker, authorizes the request and charges it to the controller mutation quota.
        """
        from klamm.server.network.forwarding import forward_frame

        def serve_here() -> Work[Response]:
            policies = self._policies._replace(faults=None, observers=())
            call = RequestCall(self._broker, self._header, policies, len(frame), is_forwarded=True)
            return call.respond(call.handle(frame))

        try:
            response: Response = yield from forward_frame(self._broker, self.context, frame, serve_here)
        except KafkaError:
            yield from self._decode(frame)  # the error response must list the request's topics or other items
            raise
        if self._usage is not None and response is not None:  # decode it to read the controller's throttle time
            response = yield from decoded_response(response, self.route, self.context.api_version)
        return response

    # -- after the handler

    def _completed(self, handling: HandlerResult) -> Work[Response]:
        """Wait for the handler's response. If the handler fails, return an error response."""
        version = self.context.api_version
        try:
            response: Any = yield from completed(handling)
            if self._refused and response is not None:
                from klamm.server.quotas.mutations import add_results

                add_results(response, self._refused)
        except Exception as error:
            if self._is_forwarded and isinstance(error, KafkaError) and error.code == errors.NOT_CONTROLLER:
                raise
            response = yield from error_response_in_steps(self.route, version, error, self.request)
        if self._fault is not None and self._fault.changes_response:
            decoded = None if response is None else (yield from decoded_response(response, self.route, version))
            response = self._fault.with_error(decoded)
        return response  # type: ignore[no-any-return]

    def _throttle(self, response: Response) -> Response:
        """Throttle a client that exceeds a quota: set the throttle time in the response, and pause the connection."""
        quotas, usage, quota = self._policies.quotas, self._usage, self.route.row.quota
        if quotas is None or usage is None or quota is Quota.EXEMPT:
            return response
        usage.request, usage.response = self.request, response
        if self._forwards and self.connection is not None:
            # The controller has applied the other quotas, and its throttle time is in the response.
            quota = Quota.REQUEST
        throttle_ms = max(quotas.throttle_ms(quota, self.context, usage), getattr(response, "throttle_time_ms", 0))
        if throttle_ms > 0:
            if isinstance(response, bytes):
                response = self.route.response.decode(response, self.context.api_version)
            if response is not None and hasattr(response, "throttle_time_ms"):
                response.throttle_time_ms = throttle_ms
            if self.connection is not None:
                self.connection.mute(self._broker.clock, throttle_ms)
        return response

    def encode(self, response: Response) -> Work[Encoded]:
        """Encode a response into chunks to send. A request without a response gets no chunks."""
        if response is None:
            return []
        version = self.context.api_version
        if isinstance(response, bytes):
            return [response_prefix(len(response), self._correlation_id, version >= self.route.tagged_from) + response]
        return (yield from encode_long_response(response, self.route, version, self._correlation_id, self.request))


def counted_header(broker: Broker, context: RequestContext, kind: int = apis.BROKER, body_at: int = 0) -> KnownHeader:
    """Add a request that does not come from a connection to the request counts, and return a header for it."""
    route = find_route(context.api_key, kind)
    assert route is not None
    count = broker.request_counts.of(context.api_key, context.api_version, context.client_id)
    count.requests += 1
    return KnownHeader(route, context, count, b"", body_at)


def serve_own(broker: Broker, client_id: str, request: Message, version: int | None = None) -> Work[Message]:
    """Serve a request that this broker sends to itself, by default in the newest version.

    ACLs, quotas and fault rules do not apply to it.
    """
    api = apis.APIS[request.__schema__.key]
    context = RequestContext(api.key, api.high if version is None else version, client_id, "", "", connection_id=-1)
    header = counted_header(broker, context)
    handler = partial(broker.controller.send, version=version) if header.route.is_forwarded else None
    return RequestCall(broker, header).serve_decoded(request, handler)


def serve_on_controller(
    broker: Broker, request: Message, version: int | None = None, *, is_forwarded: bool = False
) -> Message | Reply[Message]:
    """Serve a request from this node to its own active controller, using the controller listener's handler.

    The caller must already have counted the request, and applied ACLs, quotas and fault rules. Set `is_forwarded` if a
    remote controller would get the request in an Envelope. Raises KafkaError (NOT_CONTROLLER) if this controller is not
    active, so that the caller tries another controller.
    """
    route = find_route(request.__schema__.key, apis.CONTROLLER)
    if route is None:
        raise KafkaError(errors.UNSUPPORTED_VERSION, f"the controller does not serve {type(request).__name__}")
    version = route.api.high if version is None else version
    listener_name = broker.metadata.listener_name
    context = RequestContext(route.api.key, version, None, "", listener_name, -1, is_forwarded=is_forwarded)
    call = RequestCall(broker, KnownHeader(route, context, RequestCount(), b"", 0), is_forwarded=True)
    return broker.runtime.steps.begin(call.serve_decoded(request))
