"""DescribeClientQuotas v0-1 (KIP-546): return the quotas that match a filter, from this broker's metadata image."""

from __future__ import annotations

from klamm.kproto.errors import KafkaError
from klamm.kproto.messages.describe_client_quotas import DescribeClientQuotasRequest, DescribeClientQuotasResponse
from klamm.kproto.request import RequestContext
from klamm.metadata.image.client_quotas import describe
from klamm.server.broker import Broker


def handle(
    broker: Broker, context: RequestContext, request: DescribeClientQuotasRequest
) -> DescribeClientQuotasResponse:
    try:
        return describe(broker.metadata.image.client_quotas, request)
    except KafkaError as error:
        return DescribeClientQuotasResponse(error_code=error.code, error_message=error.message, entries=None)
