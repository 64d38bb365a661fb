"""Cases that use transactions in the way that real clients do.

`application.py` has the rules that all `everyday.*` cases follow.
"""

from __future__ import annotations

from typing import Any

from compat.kit.differential.cases.application import (
    COMMITTED,
    GROUP,
    LATEST,
    TRANSACTION,
    App,
    everyday,
    offset_rows,
)
from compat.kit.differential.run import NotServed, Topic, batch
from klamm.kproto.messages.add_offsets_to_txn import AddOffsetsToTxnRequest
from klamm.kproto.messages.add_partitions_to_txn import AddPartitionsToTxnRequest
from klamm.kproto.messages.api_versions import ApiVersionsRequest
from klamm.kproto.messages.end_txn import EndTxnRequest
from klamm.kproto.messages.fetch import FetchRequest
from klamm.kproto.messages.find_coordinator import FindCoordinatorRequest
from klamm.kproto.messages.init_producer_id import InitProducerIdRequest
from klamm.kproto.messages.list_offsets import ListOffsetsRequest
from klamm.kproto.messages.offset_fetch import OffsetFetchRequest
from klamm.kproto.messages.produce import ProduceRequest
from klamm.kproto.messages.txn_offset_commit import TxnOffsetCommitRequest

_CLASSIC_TRANSACTIONS = {ProduceRequest: 11, AddPartitionsToTxnRequest: 3, EndTxnRequest: 4, TxnOffsetCommitRequest: 4}
"""The highest version of each API that still uses the transaction protocol from before KIP-890."""


def _only_the_error(answer: Any) -> dict[str, int]:
    """Return only a Produce response's error code.

    The offset is not compared, because it depends on how the server stores transaction markers.
    """
    return {"errorCode": answer.responses[0].partition_responses[0].error_code}


class _Transactional:
    """A transactional producer. If `is_v2`, it uses the protocol of KIP-890 and does not add partitions itself."""

    def __init__(self, app: App, name: str, note: str, *, is_v2: bool = False) -> None:
        self._app, self._is_v2, self._sequence = app, is_v2, 0
        self._offset, self._is_retry = -1, False
        answer = app.ask(InitProducerIdRequest, note, transactional_id=name, transaction_timeout_ms=60000)
        self.identity = {"producer_id": answer.producer_id, "producer_epoch": answer.producer_epoch}
        self.fields = {"transactional_id": name, **self.identity}

    def send(self, note: str, topic: Topic, *values: bytes, is_first: bool = True) -> None:
        if is_first and not self._is_v2:
            fields = {f"v3_and_below_{name}": value for name, value in self.fields.items()}
            topics = [{"name": topic.name, "partitions": [0]}]
            self._app.ask(AddPartitionsToTxnRequest, f"before {note}", v3_and_below_topics=topics, **fields)
        data = batch(*values, base_sequence=self._sequence, transactional=True, **self.identity)
        self._app.produce(note, topic, data, self._shown, transactional_id=self.fields["transactional_id"])
        self._sequence += len(values)

    def _shown(self, answer: Any) -> dict[str, Any]:
        """Reduce a Produce response to its error code. For a retry, also say whether it got the same offset."""
        offset = answer.responses[0].partition_responses[0].base_offset
        before, self._offset = self._offset, offset
        if not self._is_retry:
            return _only_the_error(answer)
        return {**_only_the_error(answer), "baseOffset": "<as before>" if offset == before else "<another one>"}

    def resend(self, note: str, topic: Topic, *values: bytes) -> None:
        """Repeat the latest `send` with the same sequence numbers, as a producer does after a lost response."""
        self._sequence -= len(values)
        self._is_retry = True
        self.send(note, topic, *values)
        self._is_retry = False

    def end(self, note: str, *, is_commit: bool) -> None:
        answer = self._app.ask(EndTxnRequest, note, committed=is_commit, **self.fields)
        if self._is_v2 and not answer.error_code:
            self.identity = {"producer_id": answer.producer_id, "producer_epoch": answer.producer_epoch}
            self.fields |= self.identity
            self._sequence = 0


def _commit_and_abort(app: App, *, is_v2: bool) -> None:
    topic = app.run.topic()
    producer = _Transactional(app, app.find_coordinator(TRANSACTION, "transaction"), "a new producer", is_v2=is_v2)
    producer.send("records of the first transaction", topic, b"first")
    app.read("read_committed during an open transaction", topic, 0, COMMITTED)
    app.list_offset("read_committed during an open transaction", topic, LATEST, COMMITTED)
    producer.end("a commit", is_commit=True)
    app.read("read_committed after a commit", topic, 1, COMMITTED)
    producer.send("records of the second transaction", topic, b"aborted")
    producer.end("an abort", is_commit=False)
    producer.send("records of the third transaction", topic, b"third")
    producer.end("a commit after an abort", is_commit=True)
    app.read("read_committed after an abort and a commit", topic, 2, COMMITTED)


@everyday(
    InitProducerIdRequest,
    AddPartitionsToTxnRequest,
    ProduceRequest,
    EndTxnRequest,
    FetchRequest,
    highest=_CLASSIC_TRANSACTIONS,
)
def transactions(app: App) -> None:
    _commit_and_abort(app, is_v2=False)


@everyday()
def transaction_lookups(app: App) -> None:
    """Find a transaction's coordinator and the last stable offset, in each version that can ask for them."""
    if not app.run.advertises(EndTxnRequest):
        raise NotServed("EndTxn is not advertised by both servers")
    topic = app.filled_topic()
    for version in app.run.versions(FindCoordinatorRequest, low=1):
        app.versions |= {FindCoordinatorRequest: version}
        app.find_coordinator(TRANSACTION, "transaction")
    for version in app.run.versions(ListOffsetsRequest, low=2):
        app.versions |= {ListOffsetsRequest: version}
        app.list_offset("read_committed without a transaction", topic, LATEST, COMMITTED)


@everyday()
def transactions_v2(app: App) -> None:
    _commit_and_abort_v2(app, 12)


@everyday()
def transactions_v2_by_topic_id(app: App) -> None:
    _commit_and_abort_v2(app, 13)


def _commit_and_abort_v2(app: App, produce_version: int) -> None:
    if not (app.run.plan.allows(ProduceRequest, produce_version) and app.run.plan.allows(EndTxnRequest, 5)):
        raise NotServed(f"Produce v{produce_version} and EndTxn v5 are not advertised by both servers")
    features = app.run.quiet(ApiVersionsRequest, 3, client_software_name="compat", client_software_version="1")
    if not any(row.name == "transaction.version" and row.max_version_level >= 2 for row in features.finalized_features):
        raise NotServed("clients use this protocol only if the server has finalized transaction.version 2")
    app.versions |= {ProduceRequest: produce_version, EndTxnRequest: 5, InitProducerIdRequest: 5}
    _commit_and_abort(app, is_v2=True)


@everyday(InitProducerIdRequest, AddPartitionsToTxnRequest, EndTxnRequest, highest=_CLASSIC_TRANSACTIONS)
def zombie_producer(app: App) -> None:
    """A new producer takes over a transactional id while the old producer's transaction is open."""
    topic, name = app.run.topic(), app.find_coordinator(TRANSACTION, "transaction")
    zombie = _Transactional(app, name, "the old producer")
    zombie.send("records of the old producer", topic, b"zombie")
    successor = _Transactional(app, name, "the new producer")
    successor.send("records of the new producer", topic, b"successor")
    zombie.send("more records of the fenced producer", topic, b"zombie", is_first=False)
    zombie.end("a commit by the fenced producer", is_commit=True)
    successor.end("a commit by the new producer", is_commit=True)
    app.read("read_committed after the takeover", topic, 1, COMMITTED)


@everyday(AddPartitionsToTxnRequest, EndTxnRequest, highest=_CLASSIC_TRANSACTIONS)
def retried_transaction(app: App) -> None:
    """Send each Produce and EndTxn of a transaction twice, as a producer does after losing the response.

    The retries must succeed, because an error would be fatal to a real producer.
    """
    topic = app.run.topic()
    producer = _Transactional(app, app.find_coordinator(TRANSACTION, "transaction"), "a new producer")
    for end, is_commit in (("an abort", False), ("a commit", True)):
        producer.send(f"records before {end}", topic, end.encode())
        producer.resend(f"a retry of the records before {end}", topic, end.encode())
        producer.end(end, is_commit=is_commit)
        producer.end(f"a retry of {end}", is_commit=is_commit)
    app.read("read_committed after the retry", topic, 1, COMMITTED)


@everyday(AddOffsetsToTxnRequest, TxnOffsetCommitRequest, EndTxnRequest, highest=_CLASSIC_TRANSACTIONS)
def offsets_in_transactions(app: App) -> None:
    topic, group = app.filled_topic(), app.find_coordinator(GROUP, "group")
    app.commit("a commit outside a transaction", group, topic, 1)
    producer = _Transactional(app, app.find_coordinator(TRANSACTION, "transaction"), "a new producer")
    for offset, is_commit, end in ((2, False, "an abort"), (3, True, "a commit")):
        app.ask(AddOffsetsToTxnRequest, f"before {end}", group_id=group, **producer.fields)
        app.ask(TxnOffsetCommitRequest, f"before {end}", group_id=group, topics=offset_rows(topic, offset),
                **producer.fields)  # fmt: skip
        app.committed(f"offsets before {end}", group, topic)
        producer.end(end, is_commit=is_commit)
    _await_committed(app, group, topic, 3)
    app.committed("offsets after a commit", group, topic)


def _await_committed(app: App, group: str, topic: Topic, offset: int) -> None:
    for _ in app.run.patient_attempts():
        answer = app.quiet(OffsetFetchRequest, group_id=group, topics=[{"name": topic.name, "partition_indexes": [0]}])
        if any(row.committed_offset == offset for each in answer.topics for row in each.partitions):
            return
