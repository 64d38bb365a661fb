"""EndTxn v0-5 (KIP-98): commit or abort a transaction.

v2 can return PRODUCER_FENCED (KIP-588). v5 bumps the producer epoch after each transaction (KIP-890).
"""

from __future__ import annotations

from typing import Final

from klamm.coordinators.transactions.transaction import EPOCH_BUMP_SINCE, InitializedProducer, ProducerEpoch
from klamm.kproto import errors
from klamm.kproto.messages.end_txn import EndTxnRequest, EndTxnResponse
from klamm.kproto.request import RequestContext
from klamm.runtime.reply import Reply, mapped
from klamm.server.broker import Broker

_FENCED_SINCE: Final = 2
_BUMP_SINCE: Final = 5


def handle(broker: Broker, context: RequestContext, request: EndTxnRequest) -> EndTxnResponse | Reply[EndTxnResponse]:
    version = context.api_version
    ended = broker.transactions.end(
        request.transactional_id,
        ProducerEpoch(request.producer_id, request.producer_epoch),
        request.committed,
        EPOCH_BUMP_SINCE if version >= _BUMP_SINCE else 0,
    )

    def response(ended: InitializedProducer) -> EndTxnResponse:
        code, producer = ended
        if code == errors.PRODUCER_FENCED and version < _FENCED_SINCE:
            code = errors.INVALID_PRODUCER_EPOCH
        if version < _BUMP_SINCE:
            return EndTxnResponse(error_code=code)
        return EndTxnResponse(error_code=code, producer_id=producer.id, producer_epoch=producer.epoch)

    return mapped(ended, response)
