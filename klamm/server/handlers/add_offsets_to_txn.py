"""AddOffsetsToTxn v0-4 (KIP-98): add the group's `__consumer_offsets` partition to a transaction.

v2 adds PRODUCER_FENCED (KIP-588), and v4 TRANSACTION_ABORTABLE (KIP-890).
"""

from __future__ import annotations

from typing import Final

from klamm.coordinators.groups import GROUP_METADATA_TOPIC
from klamm.coordinators.transactions.transaction import ProducerEpoch
from klamm.coordinators.transactions.transaction_coordinator import Codes
from klamm.kproto import errors
from klamm.kproto.messages.add_offsets_to_txn import AddOffsetsToTxnRequest, AddOffsetsToTxnResponse
from klamm.kproto.request import RequestContext
from klamm.runtime.reply import Reply, mapped
from klamm.server.broker import Broker

_FENCED_SINCE: Final = 2


def handle(
    broker: Broker, context: RequestContext, request: AddOffsetsToTxnRequest
) -> AddOffsetsToTxnResponse | Reply[AddOffsetsToTxnResponse]:
    partition = GROUP_METADATA_TOPIC, broker.groups.partition_for(request.group_id)
    producer = ProducerEpoch(request.producer_id, request.producer_epoch)

    def response(codes: Codes) -> AddOffsetsToTxnResponse:
        code = codes[partition]
        if code == errors.PRODUCER_FENCED and context.api_version < _FENCED_SINCE:
            code = errors.INVALID_PRODUCER_EPOCH
        return AddOffsetsToTxnResponse(error_code=code)

    added = broker.transactions.add_partitions(request.transactional_id, producer, frozenset((partition,)), 0)
    return mapped(added, response)
