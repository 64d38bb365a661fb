"""Runs `klamm.client` operations inside a broker, on behalf of its HTTP services.

Leaders and coordinators are looked up in the metadata image. A request for an HTTP user goes through the same checks as
that user's Kafka requests (`network/call.py`). This broker runs the checks, even if it then sends the request to
another broker.
"""

from __future__ import annotations

from collections.abc import Callable, Container, Iterator, Mapping
from contextlib import closing
from copy import copy
from functools import partial
from typing import TYPE_CHECKING, Any, Final, Self, TypeVar

from klamm.client.operation import (
    LOOKUP_CLIENT_ID,
    Backoff,
    FindCoordinator,
    FindLeaders,
    Incomplete,
    Notice,
    Offload,
    ReadClock,
    Send,
    TopicLeaders,
    Unobserved,
    WantsWarnings,
)
from klamm.coordinators.groups import GROUP_METADATA_TOPIC
from klamm.kproto import apis, errors
from klamm.kproto.codec import encode_in_steps
from klamm.kproto.errors import KafkaError, ProtocolError
from klamm.kproto.request import ANONYMOUS, RequestContext
from klamm.runtime.reply import Reply, elapsed
from klamm.runtime.steps import Scope, waited
from klamm.server.network.broker_channels import with_request_timeout
from klamm.server.network.call import RequestCall, counted_header
from klamm.server.network.policies import NO_POLICIES
from klamm.server.network.request_counts import is_node
from klamm.server.quotas.connection_quotas import canonical
from klamm.system.collector import without_frames

if TYPE_CHECKING:
    from klamm.client.operation import Operation
    from klamm.http.message import Request
    from klamm.kproto.schema import Message, RecordBytes
    from klamm.metadata.image.image import MetadataImage
    from klamm.metadata.image.topics import TopicImage
    from klamm.runtime.steps import Work
    from klamm.server.broker import Broker
    from klamm.server.network.broker_channels import BrokerChannel

R = TypeVar("R")

_RETRIES_MS: Final = 10_000
"""How long an operation keeps retrying after a leader or coordinator has moved."""


def context_of(request: Request, client_id: str | None = None, api_key: int = -1, version: int = 0) -> RequestContext:
    """Return a request context that identifies the sender of an HTTP request, for ACLs and quotas."""
    return RequestContext(api_key, version, client_id, canonical(request.peer), "", -1, request.principal or ANONYMOUS)


class _Leaders(Mapping[int, int]):
    """A view that maps a topic's partitions to their leaders. It avoids copying thousands of entries per request."""

    def __init__(self, topic: TopicImage) -> None:
        self._partitions = topic.partitions

    def __getitem__(self, index: int) -> int:
        return self._partitions[index].leader

    def __iter__(self) -> Iterator[int]:
        return iter(self._partitions)

    def __len__(self) -> int:
        return len(self._partitions)


class ClusterClient:
    """Runs `klamm.client` operations from inside a broker. Looking up leaders never auto-creates a topic."""

    def __init__(self, broker: Broker, client_id: str, timeout_ms: float, avoided: Container[int] = ()) -> None:
        """Create a client. Its requests to the brokers in `avoided` fail at once, as if those brokers were down."""
        self.broker = broker
        self._client_id, self._timeout_ms = client_id, timeout_ms
        self._open: dict[int, BrokerChannel] = {}
        self._steps = Scope(broker.runtime.steps)
        self._user: Request | None = None
        self._retries_ms: float = _RETRIES_MS
        self._avoided = avoided
        self._on_warning: Callable[[str], object] | None = None
        self._on_notice: Callable[[str], object] | None = None

    def for_user(self, request: Request) -> Self:
        """Return a client that shares these connections but acts as the user who sent `request`.

        HTTP services must use such a client to produce and fetch.
        """
        client = copy(self)
        client._user = request
        return client

    def retrying_for(self, time_ms: float) -> Self:
        """Return a client that shares these connections, but whose operations retry for `time_ms`."""
        client = copy(self)
        client._retries_ms = time_ms
        return client

    def warning_to(self, on_warning: Callable[[str], object], on_notice: Callable[[str], object] | None = None) -> Self:
        """Return a client that shares these connections, and tells `on_warning` what its results leave out.

        `on_notice` gets the warnings that prove no gap, which otherwise go to `on_warning` too.
        """
        client = copy(self)
        client._on_warning, client._on_notice = on_warning, on_notice or on_warning
        return client

    def with_own_connections(self) -> Self:
        """Return a client with separate connections, which the caller must close.

        Use it for long-polling requests, because they would block later requests on a shared connection.
        """
        client = copy(self)
        client._open, client._steps = {}, Scope(self.broker.runtime.steps)
        return client

    @property
    def image(self) -> MetadataImage:
        return self.broker.metadata.image

    def close(self) -> None:
        self._steps.close()
        for channel in self._open.values():
            channel.close()

    def disconnect_avoided(self) -> None:
        """Fail the pending requests to the avoided brokers."""
        for broker_id in [each for each in self._open if each in self._avoided]:
            self._open.pop(broker_id).close()

    def delay(self, time_ms: float) -> Reply[None]:
        """Return a reply that resolves after `time_ms`."""
        return elapsed(self.broker.clock, time_ms)

    def run(self, operation: Operation[R]) -> Work[R]:
        """Run an operation and return its result. Raises KafkaError."""
        resume: Any = partial(operation.send, None)
        while True:
            try:
                needed = resume()
            except StopIteration as done:
                return done.value  # type: ignore[no-any-return]
            finally:
                del resume  # it can hold the error that it has raised
            try:
                resume = partial(operation.send, (yield from self._provide(needed)))
            except Exception as error:
                resume = partial(operation.throw, error)

    def _provide(self, needed: Any) -> Work[Any]:
        topics = self.image.topics.by_name
        match needed:
            case None:
                return (yield)
            case Send():
                return (yield from self._send(*needed))
            case list():
                return (yield from self._send_all(needed))
            case FindLeaders(names):
                unknown = KafkaError(errors.UNKNOWN_TOPIC_OR_PARTITION)
                return {
                    name: TopicLeaders(topics[name].topic_id, _Leaders(topics[name])) if name in topics else unknown
                    for name in names
                }
            case FindCoordinator(group_id, is_creating):
                return (yield from self._coordinator(group_id, is_creating))
            case Backoff():
                pause_ms = needed.pause_ms(self.broker.clock.monotonic_ms(), self._retries_ms)
                if pause_ms is not None:
                    yield self.delay(pause_ms)
                return pause_ms is not None
            case ReadClock():
                return self.broker.clock.monotonic_ms()
            case Unobserved(operation):
                with closing(self.with_own_connections()) as client:
                    client._client_id, client._on_warning, client._on_notice = LOOKUP_CLIENT_ID, None, None
                    return (yield from client.run(operation))
            case Incomplete(warning) | Notice(warning):
                if tell := self._on_warning if isinstance(needed, Incomplete) else self._on_notice:
                    tell(warning)
                return None
            case WantsWarnings():
                return self._on_warning is not None
            case Offload(function):
                return (yield self.broker.runtime.in_thread(function, self._client_id.removeprefix("klamm-")))
        offsets = topics.get(GROUP_METADATA_TOPIC)  # the remaining case is FindCoordinators
        return [] if offsets is None else sorted(set(_Leaders(offsets).values()) - {-1})

    def _coordinator(self, group_id: str, is_creating: bool) -> Work[int]:
        if GROUP_METADATA_TOPIC not in self.image.topics.by_name:
            if not is_creating:
                raise KafkaError(errors.GROUP_ID_NOT_FOUND)
            yield from self.broker.topics.create([GROUP_METADATA_TOPIC])
        topic = self.image.topics.by_name.get(GROUP_METADATA_TOPIC)
        leader = -1 if topic is None else topic.partitions[self.broker.groups.partition_for(group_id)].leader
        if leader < 0:
            raise KafkaError(errors.COORDINATOR_NOT_AVAILABLE)
        return leader

    def _send_all(self, requests: list[Send]) -> Work[list[Message | KafkaError]]:
        def result(send: Send) -> Work[list[Message | KafkaError]]:
            try:
                return [(yield from self._send(*send))]
            except KafkaError as error:
                return [without_frames(error)]  # in a list, because a reply would raise a bare error

        results: list[Message | KafkaError] = []
        for pending in [self._steps.begin(result(send)) for send in requests]:
            results += yield from waited(pending)
        return results

    def _send(self, destination: int, request: Message, newest: int | None) -> Work[Message]:
        broker, api = self.broker, apis.APIS[request.__schema__.key]
        destination, version = broker.node_id if destination < 0 else destination, min(newest or api.high, api.high)
        parts: list[RecordBytes] = []
        try:  # Encode to get the size for quotas, and to check that values fit their fields, which handlers assume.
            yield from encode_in_steps(request, parts, version)
        except ProtocolError as error:
            is_bad_unicode = isinstance(error.__context__, UnicodeEncodeError)  # JSON can contain a lone surrogate
            reason = "the request has a string that is not valid Unicode" if is_bad_unicode else str(error)
            raise KafkaError(errors.INVALID_REQUEST, reason) from None
        yield
        # Responses name only the brokers and leaders that have the request's listener, and all have this one.
        listener = broker.config.listeners.inter_broker
        context = RequestContext(api.key, version, self._client_id, "", listener, connection_id=-1, is_own=True)
        policies = NO_POLICIES
        if self._user is not None:
            context = context_of(self._user, self._client_id, api.key, version)
            context.listener_name = listener
            policies = (broker.policies or NO_POLICIES).of(context)
        if api.key in (apis.PRODUCE, apis.FETCH):
            assert self._user is not None or is_node(self._client_id)
        else:  # For any other API, the HTTP service has already checked that the user is an administrator.
            policies = policies._replace(authorizer=None)
        header, handler = counted_header(broker, context), None
        if header.route.is_forwarded:
            handler = partial(broker.controller.send, version=None if newest is None else version)
        elif broker.brokers.local(destination) is None:  # the other broker applies its own fault rules and observers
            policies = policies._replace(faults=None, observers=())
            handler = partial(self._channel(destination).send, version=None if newest is None else version)
        serving = RequestCall(broker, header, policies, sum(map(len, parts))).serve_decoded(request, handler)
        pending = self._steps.begin(serving)
        if handler is None and isinstance(pending, Reply):  # the channels have their own timeouts
            pending = with_request_timeout(pending, broker.clock, self._timeout_ms, request)
        response = yield from waited(pending)
        if throttle_ms := getattr(response, "throttle_time_ms", 0):
            yield self.delay(throttle_ms)  # a client on a socket would wait before its next request
        return response

    def _channel(self, broker_id: int) -> BrokerChannel:
        if broker_id in self._avoided:
            raise KafkaError(errors.NETWORK_EXCEPTION, f"broker {broker_id} is paused or isolated")
        if broker_id not in self._open:
            self._open[broker_id] = self.broker.brokers.open(broker_id, self._client_id, self._timeout_ms)
        return self._open[broker_id]
