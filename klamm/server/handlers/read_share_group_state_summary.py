"""ReadShareGroupStateSummary v0-1 (KIP-932): return the start offsets of share partitions.

v1 adds the number of records whose delivery is complete (KIP-1226).
"""

from __future__ import annotations

from klamm.coordinators.shares.share_coordinator import ShareStateError
from klamm.coordinators.shares.share_shard import ShareStateSummary
from klamm.coordinators.shares.share_state import SharePartitionKey
from klamm.kproto.messages.read_share_group_state_summary import (
    ReadShareGroupStateSummaryRequest,
    ReadShareGroupStateSummaryResponse,
)
from klamm.kproto.request import RequestContext
from klamm.runtime.reply import Reply, mapped
from klamm.server.broker import Broker
from klamm.server.shares.state_requests import error_fields, for_each_partition

Result = ReadShareGroupStateSummaryResponse.ReadStateSummaryResult
Row = Result.PartitionResult
Partition = ReadShareGroupStateSummaryRequest.ReadStateSummaryData.PartitionData


def handle(
    broker: Broker, context: RequestContext, request: ReadShareGroupStateSummaryRequest
) -> ReadShareGroupStateSummaryResponse | Reply[ReadShareGroupStateSummaryResponse]:
    def summarize(key: SharePartitionKey, partition: Partition) -> Row | Reply[Row]:
        def row(outcome: ShareStateSummary | ShareStateError) -> Row:
            if isinstance(outcome, ShareStateError):
                return Row(partition=key.partition, **error_fields(outcome))
            return Row(partition=key.partition, **outcome._asdict())

        outcome = broker.share_coordinator.summarize(key)
        return outcome.map(row) if isinstance(outcome, Reply) else row(outcome)

    results = for_each_partition(request, summarize, Result)
    return mapped(results, lambda rows: ReadShareGroupStateSummaryResponse(results=rows))
