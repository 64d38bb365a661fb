"""Writes transactions, for tests of readers."""

from __future__ import annotations

import time

from compat.harness.waiting import wait_until
from klamm.client.blocking import Client
from klamm.client.operation import ANY_BROKER, Send, check
from klamm.kproto import errors
from klamm.kproto.messages.end_txn import EndTxnRequest
from klamm.kproto.messages.find_coordinator import FindCoordinatorRequest
from klamm.kproto.messages.init_producer_id import InitProducerIdRequest
from klamm.kproto.messages.produce import ProduceRequest
from klamm.kproto.records import Record, build_batch

_NOT_YET = (errors.COORDINATOR_NOT_AVAILABLE, errors.COORDINATOR_LOAD_IN_PROGRESS, errors.NOT_COORDINATOR)


def write_transaction(server: str, name: str, topic: str, values: list[bytes], commit: bool | None) -> None:
    """Append to partition 0 on a single broker. `commit` None leaves the transaction open."""

    def send(request):
        return (yield Send(ANY_BROKER, request, 12))

    def accepted(request):
        responses = []
        wait_until(lambda: responses.append(client.run(send(request))) or code_of(responses[-1]) not in _NOT_YET)
        return responses[-1]

    def code_of(response):
        return (getattr(response, "coordinators", None) or [response])[0].error_code

    with Client([server], time) as client:
        accepted(FindCoordinatorRequest(key_type=1, coordinator_keys=[name]))
        producer = accepted(InitProducerIdRequest(transactional_id=name, transaction_timeout_ms=600_000))
        identity = {"producer_id": producer.producer_id, "producer_epoch": producer.producer_epoch}
        rows = [Record(number, int(time.time() * 1000), None, value) for number, value in enumerate(values)]
        batch = build_batch(rows, base_sequence=0, transactional=True, **identity)
        data = ProduceRequest.TopicProduceData
        topics = [data(name=topic, partition_data=[data.PartitionProduceData(index=0, records=batch)])]
        response = client.run(send(ProduceRequest(transactional_id=name, acks=-1, timeout_ms=9000, topic_data=topics)))
        check(response.responses[0].partition_responses[0])
        if commit is not None:
            check(client.run(send(EndTxnRequest(transactional_id=name, committed=commit, **identity))))
