"""ReadShareGroupState v0 (KIP-932): return the stored state of share partitions to their leader."""

from __future__ import annotations

from klamm.coordinators.shares.share_coordinator import ShareStateError
from klamm.coordinators.shares.share_shard import ShareReadResult
from klamm.coordinators.shares.share_state import SharePartitionKey
from klamm.kproto import errors
from klamm.kproto.messages.read_share_group_state import ReadShareGroupStateRequest, ReadShareGroupStateResponse
from klamm.kproto.request import RequestContext
from klamm.runtime.reply import Reply, mapped
from klamm.server.broker import Broker
from klamm.server.shares.state_requests import error_fields, for_each_partition

Result = ReadShareGroupStateResponse.ReadStateResult
Row = Result.PartitionResult
Partition = ReadShareGroupStateRequest.ReadStateData.PartitionData


def handle(
    broker: Broker, context: RequestContext, request: ReadShareGroupStateRequest
) -> ReadShareGroupStateResponse | Reply[ReadShareGroupStateResponse]:
    def read(key: SharePartitionKey, partition: Partition) -> Row | Reply[Row]:
        def row(outcome: ShareReadResult | ShareStateError) -> Row:
            if isinstance(outcome, ShareStateError):
                return Row(partition=key.partition, **error_fields(outcome))
            return Row(
                partition=key.partition,
                error_code=errors.NONE,
                state_epoch=outcome.state_epoch,
                start_offset=outcome.start_offset,
                state_batches=[Row.StateBatch(**batch._asdict()) for batch in outcome.batches],
            )

        outcome = broker.share_coordinator.read(key, partition.leader_epoch)
        return outcome.map(row) if isinstance(outcome, Reply) else row(outcome)

    results = for_each_partition(request, read, Result)
    return mapped(results, lambda rows: ReadShareGroupStateResponse(results=rows))
