"""Decides which policies (ACLs, quotas, fault rules and observers) apply to a request.

The result determines whether the request may take a fast path.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Final, cast

from klamm.kproto import apis
from klamm.kproto.errors import ProtocolError
from klamm.kproto.uuids import ZERO
from klamm.server.network.policies import NO_POLICIES

if TYPE_CHECKING:
    from klamm.kproto.messages.fetch import FetchRequest
    from klamm.server.broker import Broker
    from klamm.server.network.policies import Policies
    from klamm.server.network.routes import KnownHeader, Resources

_TOPICS_MAX: Final = 1000


class HeaderPolicies:
    """Selects the policies that apply to the requests on one listener type (`apis.BROKER` or `apis.CONTROLLER`).

    The selection is cached for each request header, in its `KnownHeader`.
    """

    def __init__(self, broker: Broker, kind: int) -> None:
        self._broker, self._kind = broker, kind

    def of(self, header: KnownHeader) -> Policies:
        """Return the policies for requests with this header. They are recomputed when the node's policies change."""
        policies = self._broker.policies or NO_POLICIES
        if header.node_policies is not policies:
            header.node_policies, header.allowed_offset = policies, -1
            header.spared.clear()
            if self._kind != apis.BROKER:
                policies = policies._replace(faults=None)
            header.policies = policies.of(header.context)
        return header.policies

    def undisturbed(self, header: KnownHeader, has_topic_check: bool = False) -> Policies | None:
        """Return the policies for the next request with this header, if that request may take the fast path.

        Return None if it may not, because a quota, fault rule or observer applies to it. With `has_topic_check`, the
        caller asks `BrokerFaults.spares` for each topic, so a fault rule does not count if it spares some.
        """
        policies = header.policies if header.node_policies is self._broker.policies else self.of(header)
        if policies.quotas is not None or (policies.faults is not None and not (has_topic_check and header.spared)):
            return None
        for observer in policies.observers:
            if observer.wants(header.context):
                return None
        return policies

    def allows_topic(self, header: KnownHeader, topic: Resources) -> bool:
        """Return whether the ACLs fully allow a request for this topic. The caller must call `undisturbed` first."""
        offset = self._broker.metadata.image.offset
        if header.allowed_offset == offset and topic in header.allowed:
            return True
        from klamm.server.security.authorizer import Authorization

        authorizer = header.policies.authorizer
        assert authorizer is not None
        if not Authorization(authorizer, self._broker, header.route, header.context).allows_topic(topic):
            return False
        if header.allowed_offset != offset or len(header.allowed) >= _TOPICS_MAX:
            header.allowed_offset, header.allowed = offset, set()
        header.allowed.add(topic)
        return True

    def allowed_fetch(self, header: KnownHeader, frame: memoryview) -> FetchRequest | None:
        """Decode a Fetch request, and return it if the ACLs fully allow it and no other policy applies.

        Return None for any other request. This mirrors the rule `api_rules.FETCH`, which reports the denials.
        """
        policies = self.undisturbed(header) if header.context.api_key == apis.FETCH else None
        if policies is None or policies.authorizer is None:
            return None
        try:
            request, _ = header.route.request.decode_from(frame.tobytes(), header.body_at, header.version)
        except ProtocolError:
            return None
        fetch = cast("FetchRequest", request)
        if fetch.replica_id >= 0 or fetch.replica_state.replica_id >= 0:
            from klamm.server.security.permissions import CLUSTER, Operation

            return None if policies.authorizer.refused(header.context, Operation.CLUSTER_ACTION, (CLUSTER,)) else fetch
        for topic in fetch.topics:
            if not self.allows_topic(header, topic.topic if topic.topic_id == ZERO else topic.topic_id):
                return None
        return fetch
