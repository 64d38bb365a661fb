"""InitializeShareGroupState v0 (KIP-932): initialize the state of share partitions in the share coordinator."""

from __future__ import annotations

from klamm.coordinators.shares.share_coordinator import ShareStateError
from klamm.coordinators.shares.share_state import SharePartitionKey
from klamm.kproto.messages.initialize_share_group_state import (
    InitializeShareGroupStateRequest,
    InitializeShareGroupStateResponse,
)
from klamm.kproto.request import RequestContext
from klamm.runtime.reply import Reply, mapped
from klamm.server.broker import Broker
from klamm.server.shares.state_requests import error_fields, for_each_partition

Result = InitializeShareGroupStateResponse.InitializeStateResult
Row = Result.PartitionResult
Partition = InitializeShareGroupStateRequest.InitializeStateData.PartitionData


def handle(
    broker: Broker, context: RequestContext, request: InitializeShareGroupStateRequest
) -> InitializeShareGroupStateResponse | Reply[InitializeShareGroupStateResponse]:
    def initialize(key: SharePartitionKey, partition: Partition) -> Row | Reply[Row]:
        def row(outcome: ShareStateError | None) -> Row:
            return Row(partition=key.partition, **error_fields(outcome))

        return mapped(broker.share_coordinator.initialize(key, partition.state_epoch, partition.start_offset), row)

    results = for_each_partition(request, initialize, Result)
    return mapped(results, lambda rows: InitializeShareGroupStateResponse(results=rows))
