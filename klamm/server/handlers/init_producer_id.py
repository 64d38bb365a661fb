"""InitProducerId v0-5: assign a producer id to an idempotent or transactional producer.

v3 lets a producer send its current id and epoch (KIP-360). v4 can return PRODUCER_FENCED (KIP-588). v5 is the version
for transaction.version 2 (KIP-890). The unstable v6 adds two-phase commit (KIP-939).
"""

from __future__ import annotations

from typing import Final

from klamm.coordinators.transactions.transaction import InitializedProducer, ProducerEpoch
from klamm.kproto import errors
from klamm.kproto.errors import KafkaError
from klamm.kproto.messages.init_producer_id import InitProducerIdRequest, InitProducerIdResponse
from klamm.kproto.request import RequestContext
from klamm.runtime.reply import Reply
from klamm.runtime.steps import Work
from klamm.server.broker import Broker

_FENCED_SINCE: Final = 4


def handle(broker: Broker, context: RequestContext, request: InitProducerIdRequest) -> Work[InitProducerIdResponse]:
    has_id = request.producer_id != -1
    if has_id != (request.producer_epoch != -1):
        return _response(InitializedProducer(errors.INVALID_REQUEST))
    if broker.is_lenient and isinstance(available := broker.producer_ids.when_available(_nothing), Reply):
        yield available
    if request.transactional_id is None:
        return _response(_new(broker))
    initializing = broker.transactions.init_producer(
        request.transactional_id,
        request.transaction_timeout_ms,
        ProducerEpoch(request.producer_id, request.producer_epoch) if has_id else None,
        request.enable2_pc,
        request.keep_prepared_txn,
    )
    initialized = (yield initializing) if isinstance(initializing, Reply) else initializing
    if initialized.error_code == errors.PRODUCER_FENCED and context.api_version < _FENCED_SINCE:
        initialized = InitializedProducer(errors.INVALID_PRODUCER_EPOCH)
    return _response(initialized)


def _nothing() -> None:
    pass


def _new(broker: Broker) -> InitializedProducer:
    """Allocate a new id with epoch 0. As in Kafka, an idempotent producer's current id and epoch are ignored."""
    try:
        return InitializedProducer(errors.NONE, ProducerEpoch(broker.producer_ids.next(), 0))
    except KafkaError as error:
        return InitializedProducer(error.code)


def _response(initialized: InitializedProducer) -> InitProducerIdResponse:
    code, producer = initialized
    return InitProducerIdResponse(error_code=code, producer_id=producer.id, producer_epoch=producer.epoch)
