"""Sends requests to the whole cluster on behalf of a service of a broker, such as the console.

Records are read and written for a user. Their requests take the steps of that user's Kafka requests on this broker
(`network/call.py`), also if another broker leads the partition.
"""

from __future__ import annotations

from copy import copy
from functools import partial
from typing import TYPE_CHECKING, Any, Final, Self

from klamm.coordinators.groups.group_coordinator import GROUP_METADATA_TOPIC
from klamm.kproto import apis, errors
from klamm.kproto.errors import KafkaError
from klamm.kproto.request import ANONYMOUS, RequestContext
from klamm.runtime.reply import Reply
from klamm.runtime.steps import Scope
from klamm.server.network.call import Call, counted_header
from klamm.server.network.policies import NO_POLICIES
from klamm.server.quotas.connection_quotas import canonical

if TYPE_CHECKING:
    from klamm.http.message import Request
    from klamm.kproto.schema import Message
    from klamm.metadata.image.image import MetadataImage
    from klamm.runtime.steps import Work
    from klamm.server.broker import Broker
    from klamm.server.network.broker_channels import BrokerChannel

LATEST: Final = -1
EARLIEST: Final = -2
MAX_TIMESTAMP: Final = -3


def context_of(request: Request, client_id: str | None = None, api_key: int = -1, version: int = 0) -> RequestContext:
    """The sender of an HTTP request, for ACLs and quotas."""
    return RequestContext(api_key, version, client_id, canonical(request.peer), "", -1, request.principal or ANONYMOUS)


class ClusterClient:
    """All requests raise KafkaError."""

    def __init__(self, broker: Broker, client_id: str, timeout_ms: float) -> None:
        self.broker = broker
        self._client_id, self._timeout_ms = client_id, timeout_ms
        self._open: dict[int, BrokerChannel] = {}
        self._steps = Scope(broker.runtime.steps)
        self._user: Request | None = None

    def for_user(self, request: Request) -> Self:
        """This client with the same connections, for the records of the user who has sent `request`."""
        client = copy(self)
        client._user = request
        return client

    @property
    def image(self) -> MetadataImage:
        return self.broker.metadata.image

    def close(self) -> None:
        self._steps.close()
        for channel in self._open.values():
            channel.close()

    def send(self, broker_id: int, request: Message) -> Reply[Message]:
        if broker_id < 0:
            raise KafkaError(errors.LEADER_NOT_AVAILABLE)
        if request.__schema__.key not in (apis.PRODUCE, apis.FETCH):
            return self._send(broker_id, request)
        reply = self._steps.begin(self._send_for_user(broker_id, request))
        assert isinstance(reply, Reply)
        return reply

    def _send_for_user(self, broker_id: int, request: Any) -> Work[Message]:
        """A client over its quota waits before its next request. HTTP has no such means, so the response waits."""
        broker, api = self.broker, apis.APIS[request.__schema__.key]
        assert self._user is not None
        yield  # so that an error is that of the reply
        context = context_of(self._user, self._client_id, api.key, api.high)
        policies = (broker.policies or NO_POLICIES).of(context)
        topics = getattr(request, "topic_data", ())
        size = sum(len(partition.records) for topic in topics for partition in topic.partition_data)
        handler = None
        if broker.brokers.local(broker_id) is None:  # that broker has its own fault rules
            policies, handler = policies._replace(faults=None, observers=()), partial(self._send, broker_id)
        call = Call(broker, counted_header(broker, context), policies, size)
        response: Any = yield from call.serve_decoded(request, handler)
        if response.throttle_time_ms:
            yield self.delay(response.throttle_time_ms)
        if code := getattr(response, "error_code", errors.NONE):
            raise KafkaError(code)
        return response  # type: ignore[no-any-return]

    def _send(self, broker_id: int, request: Message) -> Reply[Message]:
        channel = self._open.get(broker_id)
        if channel is None:
            channel = self._open[broker_id] = self.broker.brokers.open(broker_id, self._client_id, self._timeout_ms)
        return channel.send(request)

    def ask(self, broker_id: int, request: Message) -> Work[Any]:
        return (yield self.send(broker_id, request))

    def ask_controller(self, request: Message) -> Work[Any]:
        return (yield self.broker.controller.send(request))

    def ask_coordinator(self, group_id: str, request: Message) -> Work[Any]:
        return self.ask(self.coordinator(group_id), request)

    def coordinator(self, group_id: str) -> int:
        """The broker that coordinates a group."""
        topic = self.image.topics.by_name.get(GROUP_METADATA_TOPIC)
        if topic is None:
            raise KafkaError(errors.GROUP_ID_NOT_FOUND, f"Consumer Group {group_id} could not be found.")
        return topic.partitions[self.broker.groups.partition_for(group_id)].leader

    def coordinators(self) -> list[int]:
        """The brokers that coordinate groups."""
        topic = self.image.topics.by_name.get(GROUP_METADATA_TOPIC)
        leaders = () if topic is None else {partition.leader for partition in topic.partitions.values()}
        return sorted(leader for leader in leaders if leader >= 0)

    def delay(self, time_ms: float) -> Reply[None]:
        """Resolves after some time."""
        reply: Reply[None] = Reply()
        self.broker.clock.call_later(time_ms, partial(reply.resolve, None))
        return reply
