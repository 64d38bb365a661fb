"""AlterClientQuotas v0-1: set and remove quotas of users, client ids and addresses (KIP-546)."""

from __future__ import annotations

from klamm.kproto.messages.alter_client_quotas import AlterClientQuotasRequest, AlterClientQuotasResponse
from klamm.kproto.request import RequestContext
from klamm.runtime.steps import Pace, Work
from klamm.server.broker import Broker
from klamm.server.config.definitions import CLIENT_QUOTA
from klamm.server.config.no_effect import warn_of_change
from klamm.server.network.split_requests import completed


def handle(
    broker: Broker, context: RequestContext, request: AlterClientQuotasRequest
) -> Work[AlterClientQuotasResponse]:
    response: AlterClientQuotasResponse = yield from completed(broker.metadata.submit(request))
    if not request.validate_only:
        refused = {_name(row) for row in response.entries if row.error_code}
        pace = Pace(16)
        for entry in request.entries:
            if pace.is_over():
                yield
            if _name(entry) not in refused:
                changes = {op.key: None if op.remove else str(op.value) for op in entry.ops}
                warn_of_change(CLIENT_QUOTA, _name(entry), changes)
    return response


def _name(
    entry: AlterClientQuotasRequest.EntryData | AlterClientQuotasResponse.EntryData,
) -> str:
    """Format a quota entity as users write it, e.g. client-id=x,user=alice."""
    return ",".join(sorted(f"{part.entity_type}={part.entity_name or '<default>'}" for part in entry.entity))
