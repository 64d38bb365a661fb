"""What decides on requests besides their handlers, and who watches them."""

from __future__ import annotations

from typing import TYPE_CHECKING, Protocol

from klamm.server.network.request_counts import is_node
from klamm.tuples import NamedTuple

if TYPE_CHECKING:
    from klamm.kproto.request import RequestContext
    from klamm.kproto.schema import Message
    from klamm.server.network.call import Call
    from klamm.server.network.injected_fault import BrokerFaults
    from klamm.server.quotas.throttle import ClientQuotas
    from klamm.server.security.permissions import Authorizer


class Observer(Protocol):
    """Watches requests, for metrics or the console. Those that it wants cannot take the shortcut."""

    def wants(self, context: RequestContext) -> bool:
        """Whether it watches the next request with this header."""
        ...

    def began(self, call: Call) -> None: ...

    def ended(self, call: Call, response: Message | None) -> None:
        """`response` is None if there is none, or if the connection is closed instead."""
        ...


class Policies(NamedTuple):
    """Those of one node. What is None allows everything. Each change creates a new object."""

    authorizer: Authorizer | None = None
    quotas: ClientQuotas | None = None
    faults: BrokerFaults | None = None
    observers: tuple[Observer, ...] = ()

    def of(self, context: RequestContext) -> Policies:
        """Without the quotas and fault rules that concern no request with this header."""
        quotas, faults = self.quotas, self.faults
        if quotas is not None and not quotas.limits(context):
            quotas = None
        if faults is not None and (is_node(context.client_id) or not faults.may_match(context)):
            faults = None
        return self._replace(quotas=quotas, faults=faults)


NO_POLICIES = Policies()
