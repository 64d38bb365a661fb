"""WriteShareGroupState v0-1 (KIP-932): store changes to the state of share partitions.

v1 adds the number of records whose delivery is complete (KIP-1226).
"""

from __future__ import annotations

from klamm.coordinators.shares.share_coordinator import ShareStateError
from klamm.coordinators.shares.share_state import DeliveryProgress, SharePartitionKey
from klamm.coordinators.shares.state_batches import StateBatch
from klamm.kproto.messages.write_share_group_state import WriteShareGroupStateRequest, WriteShareGroupStateResponse
from klamm.kproto.request import RequestContext
from klamm.runtime.reply import Reply, mapped
from klamm.server.broker import Broker
from klamm.server.shares.state_requests import error_fields, for_each_partition

Result = WriteShareGroupStateResponse.WriteStateResult
Row = Result.PartitionResult
Partition = WriteShareGroupStateRequest.WriteStateData.PartitionData


def handle(
    broker: Broker, context: RequestContext, request: WriteShareGroupStateRequest
) -> WriteShareGroupStateResponse | Reply[WriteShareGroupStateResponse]:
    def write(key: SharePartitionKey, partition: Partition) -> Row | Reply[Row]:
        def row(outcome: ShareStateError | None) -> Row:
            return Row(partition=key.partition, **error_fields(outcome))

        batches = [
            StateBatch(batch.first_offset, batch.last_offset, batch.delivery_state, batch.delivery_count)
            for batch in partition.state_batches
        ]
        progress = DeliveryProgress(partition.leader_epoch, partition.start_offset, partition.delivery_complete_count)
        return mapped(broker.share_coordinator.write(key, partition.state_epoch, progress, batches), row)

    results = for_each_partition(request, write, Result)
    return mapped(results, lambda rows: WriteShareGroupStateResponse(results=rows))
