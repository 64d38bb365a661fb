"""ListTransactions v0-2 (KIP-664): list the transactions that this broker coordinates.

v1 can filter by duration (KIP-994). v2 can filter by a transactional id pattern (KIP-1152).
"""

from __future__ import annotations

from klamm.kproto.messages.list_transactions import ListTransactionsRequest, ListTransactionsResponse
from klamm.kproto.request import RequestContext
from klamm.runtime.steps import Work
from klamm.server.broker import Broker


def handle(broker: Broker, context: RequestContext, request: ListTransactionsRequest) -> Work[ListTransactionsResponse]:
    return broker.transactions.list_transactions(request)
