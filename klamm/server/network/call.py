"""One request between its header and the bytes of its response.

`Dispatcher.serve` handles most small requests in one go. A `Call` takes the same steps for those that are long, that
wait for something, or on which the node's policies decide. The records that users read and write over HTTP enter it
as decoded requests (`server/cluster_client.py`).
"""

from __future__ import annotations

from functools import partial
from typing import TYPE_CHECKING, Any

from klamm.kproto import errors
from klamm.kproto.codec import decode_in_steps
from klamm.kproto.errors import KafkaError
from klamm.kproto.frame import response_prefix
from klamm.kproto.schema import Message
from klamm.runtime.reply import Reply
from klamm.server.network.error_responses import error_response_in_steps
from klamm.server.network.policies import Policies
from klamm.server.network.portions import completed, handle_in_portions
from klamm.server.network.responses import encode_long_response
from klamm.server.quotas.mutations import add_results
from klamm.server.quotas.quota import Quota
from klamm.server.quotas.throttle import Usage
from klamm.server.security.authorizer import Authorization, handle_allowed

if TYPE_CHECKING:
    from collections.abc import Callable, Sequence

    from klamm.faults.fault import Fault
    from klamm.kproto.schema import RecordBytes
    from klamm.runtime.steps import Work
    from klamm.server.broker import Broker
    from klamm.server.network.connection import Connection
    from klamm.server.network.responses import Encoded
    from klamm.server.network.routes import HandlerResult, KnownHeader

_NO_POLICIES = Policies()


class Call:
    """See the module's docstring. `is_wanted`: False once the client has gone.

    `is_forwarded`: NOT_CONTROLLER is raised, as the broker that forwards the request then asks another controller.
    """

    __slots__ = (
        "_broker",
        "_context",
        "_correlation_id",
        "_fault",
        "_header",
        "_is_forwarded",
        "_is_wanted",
        "_policies",
        "_refused",
        "_usage",
        "request",
        "route",
    )

    def __init__(
        self,
        broker: Broker,
        header: KnownHeader,
        correlation_id: int,
        request_bytes: int,
        is_wanted: Callable[[], bool] = lambda: True,
        *,
        is_forwarded: bool = False,
    ) -> None:
        self._is_forwarded = is_forwarded
        self._broker, self._header, self._correlation_id, self._is_wanted = broker, header, correlation_id, is_wanted
        self.route, self._context = header.route, header.context
        self.request: Message | None = None
        """None until it is decoded."""
        self._policies = broker.policies or _NO_POLICIES
        self._fault: Fault | None = None
        self._refused: Sequence[Any] = ()
        """The results for topics that a quota refuses."""
        self._usage = None if self._policies.quotas is None else Usage(broker.clock, request_bytes)

    # -- the steps, in their order

    def handle(self, frame: RecordBytes) -> Work[HandlerResult]:
        """Decode, authorize, and give the request to the handler."""
        work = self._handle(frame)
        return work if self._usage is None else self._usage.measured(work)

    def handle_decoded(self, request: Message, handler: Callable[[Any], HandlerResult]) -> Work[HandlerResult]:
        """The same for a request that has no frame. `handler` gets it in place of the route's."""
        self.request = request
        work = self._apply_policies(request, handler)
        return work if self._usage is None else self._usage.measured(work)

    def respond(self, result: HandlerResult) -> Work[Message | bytes | None]:
        """The response to wait for, or that with the error. Raises ProtocolError if the connection is to be closed."""
        try:
            response = yield from completed(result)
            if self._refused and response is not None:
                add_results(response, self._refused)
            if self._fault is not None:
                response = yield from self._disturb(self._fault, response)
        except Exception as error:
            if self._is_forwarded and isinstance(error, KafkaError) and error.code == errors.NOT_CONTROLLER:
                raise
            version = self._context.api_version
            response = yield from error_response_in_steps(self.route, version, error, self.request)
        return response  # type: ignore[no-any-return]

    def throttle(self, response: Message | bytes | None, connection: Connection | None) -> Message | bytes | None:
        """Throttle a client that exceeds a quota: set the throttle time in the response, and pause the connection."""
        quotas, usage, quota = self._policies.quotas, self._usage, self.route.row.quota
        if quotas is None or usage is None or quota is Quota.EXEMPT:
            return response
        usage.request, usage.response = self.request, response
        if not self._is_counted_here:
            quota = Quota.REQUEST  # the controller has counted the rest, and its throttle time is in the response
        throttle_ms = max(quotas.throttle_ms(quota, self._context, usage), getattr(response, "throttle_time_ms", 0))
        if throttle_ms > 0:
            if isinstance(response, bytes):
                response = self.route.response.decode(response, self._context.api_version)
            if response is not None and hasattr(response, "throttle_time_ms"):
                response.throttle_time_ms = throttle_ms
            if connection is not None:
                connection.mute(self._broker.clock, throttle_ms)
        return response

    def encode(self, response: Message | bytes | None) -> Work[Encoded]:
        """The chunks to send; none for a request without response."""
        if response is None:
            return []
        version = self._context.api_version
        if isinstance(response, bytes):
            return [response_prefix(len(response), self._correlation_id, version >= self.route.tagged_from) + response]
        return (yield from encode_long_response(response, self.route, version, self._correlation_id, self.request))

    # -- parts of them

    def _handle(self, frame: RecordBytes) -> Work[HandlerResult]:
        route, context, broker, (authorizer, _, faults) = self.route, self._context, self._broker, self._policies
        if route.read_small is not None and faults is None:
            small = route.read_small(memoryview(frame), self._header.body_at, context.api_version)
            if small is not None and (
                authorizer is None or Authorization(authorizer, broker, route, context).allows_topic(small[0])
            ):
                return route.handle_small(broker, context, small)
        request = yield from self.decode(frame)
        del frame
        return (yield from self._apply_policies(request, partial(route.handle, broker, context)))

    def _apply_policies(self, request: Message, handle: Callable[[Any], HandlerResult]) -> Work[HandlerResult]:
        route, context, (authorizer, _, faults) = self.route, self._context, self._policies
        self._fault = None if faults is None else faults.choose(context, request)
        if self._fault is not None and not self._fault.is_handled:
            return None
        if authorizer is not None:
            handle = partial(handle_allowed, authorizer, self._broker, route, context, handle)
        if self._usage is not None and route.row.quota is Quota.CONTROLLER_MUTATION and self._is_counted_here:
            request = self._admitted(self._usage, request)
        return (yield from handle_in_portions(route, context.api_version, request, handle, self._is_wanted))

    @property
    def _is_counted_here(self) -> bool:
        """The controller counts the changes of forwarded requests."""
        return self._is_forwarded or not self.route.is_forwarded

    def _admitted(self, usage: Usage, request: Message) -> Message:
        """The request as far as the client's quota allows it."""
        quotas, broker = self._policies.quotas, self._broker
        assert quotas is not None
        topics, default_count = broker.metadata.image.topics, broker.config.int("num.partitions")
        admitted, self._refused = quotas.admit(self._context, usage, request, topics, default_count)
        return admitted

    def decode(self, frame: RecordBytes) -> Work[Message]:
        version = self._context.api_version
        decoded = yield from decode_in_steps(self.route.request, frame, self._header.body_at, version)
        request: Message = decoded[0]
        self.request = request
        return request

    def _disturb(self, fault: Fault, response: Message | bytes | None) -> Work[Message | bytes | None]:
        if fault.delay_ms:
            delay: Reply[None] = Reply()
            self._broker.clock.call_later(fault.delay_ms, partial(delay.resolve, None))
            yield delay
        return None if fault.is_dropped else fault.response or response
