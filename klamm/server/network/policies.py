"""The policies that a node applies to each request around its handler: ACLs, quotas, fault rules and observers."""

from __future__ import annotations

from typing import TYPE_CHECKING, Protocol

from klamm.tuples import NamedTuple

if TYPE_CHECKING:
    from klamm.kproto.request import RequestContext
    from klamm.kproto.schema import Message
    from klamm.server.network.call import RequestCall
    from klamm.server.network.injected_fault import BrokerFaults
    from klamm.server.quotas.throttle import ClientQuotas
    from klamm.server.security.permissions import Authorizer


class Observer(Protocol):
    """Watches requests, for metrics or the console. Observed requests cannot take the fast path."""

    def wants(self, context: RequestContext) -> bool:
        """Return whether to observe the next request with this header."""
        ...

    def began(self, call: RequestCall) -> None: ...

    def ended(self, call: RequestCall, response: Message | None) -> None:
        """Called when a request completes.

        `response` is None if the request gets no response, or if the connection is closed instead of responding.
        """
        ...


class Policies(NamedTuple):
    """The policies of one node. A field is None if that policy is not in use. Each change creates a new object."""

    authorizer: Authorizer | None = None
    quotas: ClientQuotas | None = None
    faults: BrokerFaults | None = None
    observers: tuple[Observer, ...] = ()

    def of(self, context: RequestContext) -> Policies:
        """Return these policies without the quotas and fault rules that cannot apply to requests with this header."""
        quotas, faults = self.quotas, self.faults
        if quotas is not None and not quotas.limits(context):
            quotas = None
        if faults is not None and not faults.may_match(context):
            faults = None
        return self._replace(quotas=quotas, faults=faults)


NO_POLICIES = Policies()
