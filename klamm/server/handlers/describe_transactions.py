"""DescribeTransactions v0 (KIP-664): return the state, producer and partitions of transactions."""

from __future__ import annotations

from klamm.kproto.messages.describe_transactions import DescribeTransactionsRequest, DescribeTransactionsResponse
from klamm.kproto.request import RequestContext
from klamm.server.broker import Broker
from klamm.server.security.permissions import Operation
from klamm.server.security.topic_access import refused_topics


def handle(
    broker: Broker, context: RequestContext, request: DescribeTransactionsRequest
) -> DescribeTransactionsResponse:
    states = [broker.transactions.describe(transactional_id) for transactional_id in request.transactional_ids]
    for state in states:
        hidden = refused_topics(broker, context, Operation.DESCRIBE, [topic.topic for topic in state.topics])
        if hidden:
            state.topics = [topic for topic in state.topics if topic.topic not in hidden]
    return DescribeTransactionsResponse(transaction_states=states)
