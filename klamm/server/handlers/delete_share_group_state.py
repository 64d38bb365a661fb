"""DeleteShareGroupState v0 (KIP-932): delete the state of share partitions from the share coordinator."""

from __future__ import annotations

from klamm.coordinators.shares.share_coordinator import ShareStateError
from klamm.coordinators.shares.share_state import SharePartitionKey
from klamm.kproto.messages.delete_share_group_state import DeleteShareGroupStateRequest, DeleteShareGroupStateResponse
from klamm.kproto.request import RequestContext
from klamm.runtime.reply import Reply, mapped
from klamm.server.broker import Broker
from klamm.server.shares.state_requests import error_fields, for_each_partition

Result = DeleteShareGroupStateResponse.DeleteStateResult
Row = Result.PartitionResult
Partition = DeleteShareGroupStateRequest.DeleteStateData.PartitionData


def handle(
    broker: Broker, context: RequestContext, request: DeleteShareGroupStateRequest
) -> DeleteShareGroupStateResponse | Reply[DeleteShareGroupStateResponse]:
    def delete(key: SharePartitionKey, partition: Partition) -> Row | Reply[Row]:
        def row(outcome: ShareStateError | None) -> Row:
            return Row(partition=key.partition, **error_fields(outcome))

        return mapped(broker.share_coordinator.delete(key), row)

    results = for_each_partition(request, delete, Result)
    return mapped(results, lambda rows: DeleteShareGroupStateResponse(results=rows))
