"""Cases for the transaction coordinator: initializing producers, adding partitions and ending transactions."""

from __future__ import annotations

from typing import Any, NamedTuple

from compat.kit.differential.cases import case
from compat.kit.differential.run import Run, Topic
from klamm.kproto import errors
from klamm.kproto.messages.add_offsets_to_txn import AddOffsetsToTxnRequest
from klamm.kproto.messages.add_partitions_to_txn import AddPartitionsToTxnRequest
from klamm.kproto.messages.describe_transactions import DescribeTransactionsRequest
from klamm.kproto.messages.end_txn import EndTxnRequest
from klamm.kproto.messages.find_coordinator import FindCoordinatorRequest
from klamm.kproto.messages.init_producer_id import InitProducerIdRequest
from klamm.kproto.messages.list_transactions import ListTransactionsRequest

_NOT_YET = (errors.COORDINATOR_LOAD_IN_PROGRESS, errors.COORDINATOR_NOT_AVAILABLE, errors.NOT_COORDINATOR)
NEWEST = 5


class Producer(NamedTuple):
    """A producer's transactional id, producer id and epoch."""

    name: str
    id: int
    epoch: int

    def at(self, epoch: int) -> Producer:
        return self._replace(epoch=epoch)

    @property
    def fields(self) -> dict[str, Any]:
        return {"transactional_id": self.name, "producer_id": self.id, "producer_epoch": self.epoch}


def begin(run: Run, name: str = "") -> Producer:
    """Initialize a producer for a transactional id, retrying until the coordinator is ready."""
    name = name or run.new_name("transaction")
    for _ in run.attempts("no transaction coordinator"):
        run.quiet(FindCoordinatorRequest, 3, key=name, key_type=1)
        answer = run.quiet(InitProducerIdRequest, 4, transactional_id=name, transaction_timeout_ms=60000)
        if answer.error_code not in (*_NOT_YET, errors.CONCURRENT_TRANSACTIONS):
            run.names.name("producer", answer.producer_id)
            return Producer(name, answer.producer_id, answer.producer_epoch)
    raise AssertionError


def init(run: Run, note: str, version: int, name: str | None, **more: Any) -> Any:
    values = {"transactional_id": name, "transaction_timeout_ms": 60000, **more}
    return run.ask(InitProducerIdRequest, version, note, **values)


def add(run: Run, note: str, producer: Producer, topics: dict[str, list[int]], version: int = 3) -> Any:
    """Send AddPartitionsToTxn in the form that clients use (up to version 3)."""
    values = {f"v3_and_below_{name}": value for name, value in producer.fields.items()}
    rows = [{"name": name, "partitions": partitions} for name, partitions in topics.items()]
    return run.ask(AddPartitionsToTxnRequest, version, note, v3_and_below_topics=rows, **values)


def add_as_broker(
    run: Run, note: str, version: int, *transactions: tuple[Producer, dict[str, list[int]]], verify_only: bool = False
) -> Any:
    rows = [
        {
            **producer.fields,
            "verify_only": verify_only,
            "topics": [{"name": name, "partitions": partitions} for name, partitions in topics.items()],
        }
        for producer, topics in transactions
    ]
    return run.ask(AddPartitionsToTxnRequest, version, note, transactions=rows)


def end(run: Run, note: str, producer: Producer, commit: bool, version: int = NEWEST) -> Any:
    return run.ask(EndTxnRequest, version, note, committed=commit, **producer.fields)


def rest(run: Run, name: str) -> str:
    """Wait until the transaction `name` is no longer in PrepareCommit or PrepareAbort, and return its state."""
    for _ in run.attempts(f"{name} does not end"):
        (found,) = run.quiet(DescribeTransactionsRequest, 0, transactional_ids=[name]).transaction_states
        if not found.transaction_state.startswith("Prepare"):
            return str(found.transaction_state)
    raise AssertionError


def describe(run: Run, note: str, *names: str) -> None:
    run.ask(DescribeTransactionsRequest, 0, note, transactional_ids=list(names))


@case
def producers(run: Run) -> None:
    """Send InitProducerId for new ids, for epoch bumps, with various timeouts, and with invalid values."""
    name = begin(run).name
    for version in run.versions(InitProducerIdRequest):
        init(run, "again", version, name)
        init(run, "no id", version, "")
        for timeout_ms in (0, -1, 1, 900_000, 900_001):
            init(run, f"timeout {timeout_ms}", version, name, transaction_timeout_ms=timeout_ms)
    for version in run.versions(InitProducerIdRequest, 3):
        producer = begin(run)
        known = {"producer_id": producer.id, "producer_epoch": producer.epoch}
        init(run, "goes on", version, producer.name, **known)
        init(run, "goes on, asked again", version, producer.name, **known)
        init(run, "another takes over", version, producer.name)
        init(run, "goes on too late", version, producer.name, **known)
        init(run, "an unknown producer", version, producer.name, producer_id=producer.id + 99999, producer_epoch=0)
        init(run, "a later epoch", version, producer.name, producer_id=producer.id, producer_epoch=99)
        init(run, "an id without epoch", version, producer.name, producer_id=producer.id)
        init(run, "an epoch without id", version, producer.name, producer_epoch=0)
        init(run, "a new id that brings a producer", version, run.new_name("transaction"), **known)


@case
def partitions(run: Run) -> None:
    """Send valid and invalid AddPartitionsToTxn requests in versions 0 to 3, which are the ones that clients use."""
    topic = run.topic(2)
    for version in run.versions(AddPartitionsToTxnRequest, 0, 3):
        producer = begin(run)
        add(run, "one", producer, {topic.name: [0]}, version)
        add(run, "again", producer, {topic.name: [0]}, version)
        add(run, "another", producer, {topic.name: [0, 1]}, version)
        add(run, "unknown topic", producer, {topic.name: [0], "nowhere": [0]}, version)
        add(run, "unknown partition", producer, {topic.name: [0, 2]}, version)
        add(run, "nothing", producer, {}, version)
        add(run, "no transactional id", producer._replace(name=""), {topic.name: [0]}, version)
        add(run, "unknown transactional id", producer._replace(name="nobody"), {topic.name: [0]}, version)
        add(run, "another producer", producer._replace(id=producer.id + 99999), {topic.name: [0]}, version)
        add(run, "a later epoch", producer.at(7), {topic.name: [0]}, version)
        describe(run, "with two partitions", producer.name)
        add(run, "an earlier epoch", begin(run, producer.name).at(0), {topic.name: [0]}, version)


@case
def partitions_by_brokers(run: Run) -> None:
    """Send AddPartitionsToTxn as a broker does, to add or verify partitions for several transactions at once."""
    topic = run.topic(2)
    for version in run.versions(AddPartitionsToTxnRequest, 4):
        one, two = begin(run), begin(run)
        both = {topic.name: [0, 1]}
        add_as_broker(run, "verify nothing", version, (one, both), verify_only=True)
        add_as_broker(run, "add", version, (one, {topic.name: [0]}), (two, both))
        add_as_broker(run, "verify", version, (one, both), (two, both), verify_only=True)
        add_as_broker(run, "unknown partition", version, (one, {topic.name: [0, 7]}), (two, both))
        add_as_broker(run, "verify unknown", version, (one, {topic.name: [0, 7], "nowhere": [1]}), verify_only=True)
        for verify_only in (False, True):
            note = "verify" if verify_only else "add"
            for what, producer in (
                ("no transactional id", one._replace(name="")),
                ("unknown transactional id", one._replace(name="nobody")),
                ("another producer", one._replace(id=one.id + 99999)),
                ("a later epoch", one.at(7)),
            ):
                add_as_broker(run, f"{note}: {what}", version, (producer, both), verify_only=verify_only)
        describe(run, "both", one.name, two.name)


@case
def offsets(run: Run) -> None:
    """AddOffsetsToTxn adds the group's `__consumer_offsets` partition to the transaction."""
    for version in run.versions(AddOffsetsToTxnRequest):
        producer = begin(run)
        for note, asked in (
            ("a group", producer),
            ("again", producer),
            ("no transactional id", producer._replace(name="")),
            ("unknown transactional id", producer._replace(name="nobody")),
            ("another producer", producer._replace(id=producer.id + 99999)),
            ("a later epoch", producer.at(7)),
        ):
            run.ask(AddOffsetsToTxnRequest, version, note, group_id=f"{run.plan.token}g", **asked.fields)
        describe(run, "with offsets", producer.name)


def _started(run: Run, topic: Topic, before: str, version: int) -> Producer:
    """Return a new transactional producer.

    If `before` is "commit" or "abort", the producer has already committed or aborted one transaction.
    """
    producer = begin(run)
    if not before:
        return producer
    run.quiet(
        AddPartitionsToTxnRequest,
        3,
        **{f"v3_and_below_{name}": value for name, value in producer.fields.items()},
        v3_and_below_topics=[{"name": topic.name, "partitions": [0]}],
    )
    ended = run.quiet(EndTxnRequest, version, committed=before == "commit", **producer.fields)
    rest(run, producer.name)
    return producer.at(ended.producer_epoch) if version >= NEWEST else producer


@case
def ends(run: Run) -> None:
    """Test EndTxn on an open transaction.

    Send invalid requests first, then a valid one, then a retry, and finally an abort after the commit or vice versa.
    """
    topic = run.topic(2)
    for version in run.versions(EndTxnRequest):
        for commit in (True, False):
            producer = begin(run)
            note = "commit" if commit else "abort"
            end(run, f"{note}: unknown transactional id", producer._replace(name="nobody"), commit, version)
            end(run, f"{note}: no transactional id", producer._replace(name=""), commit, version)
            add(run, f"before {note}", producer, {topic.name: [0, 1]})
            end(run, f"{note}: another producer", producer._replace(id=producer.id + 99999), commit, version)
            end(run, f"{note}: a later epoch", producer.at(7), commit, version)
            end(run, note, producer, commit, version)
            rest(run, producer.name)
            describe(run, f"after {note}", producer.name)
            end(run, f"{note} again", producer, commit, version)
            end(run, f"{note}, then the contrary", producer, not commit, version)
            init(run, f"{note}, then a new producer", 4, producer.name)


@case
def ends_without_a_transaction(run: Run) -> None:
    topic = run.topic()
    for version in run.versions(EndTxnRequest):
        for before in ("", "commit", "abort"):
            for commit in (True, False):
                producer = _started(run, topic, before, version)
                end(run, f"{'commit' if commit else 'abort'} after {before or 'nothing'}", producer, commit, version)
                rest(run, producer.name)
                describe(run, f"after {before or 'nothing'}", producer.name)


@case
def fencing(run: Run) -> None:
    """A new producer with the same transactional id aborts the open transaction and fences the old producer."""
    topic = run.topic()
    for version in run.versions(InitProducerIdRequest):
        producer = begin(run)
        add(run, "open", producer, {topic.name: [0]})
        init(run, "a new producer", version, producer.name)
        rest(run, producer.name)
        describe(run, "after the abort", producer.name)
        init(run, "the new producer again", version, producer.name)
        for older in run.versions(AddPartitionsToTxnRequest, 0, 3):
            add(run, "by the old producer", producer, {topic.name: [0]}, older)
        for older in run.versions(EndTxnRequest):
            end(run, "by the old producer", producer, True, older)
        for older in run.versions(AddOffsetsToTxnRequest):
            run.ask(
                AddOffsetsToTxnRequest, older, "by the old producer", group_id=f"{run.plan.token}g", **producer.fields
            )


@case
def administration(run: Run) -> None:
    """Send DescribeTransactions, and ListTransactions with each filter."""
    topic = run.topic(3)
    empty, still_open, done = begin(run), begin(run), begin(run)
    add(run, "open", still_open, {topic.name: [2, 0]})
    add(run, "to be committed", done, {topic.name: [1]})
    end(run, "commit", done, True)
    rest(run, done.name)
    describe(run, "three and an unknown one", empty.name, still_open.name, done.name, "nobody", "")
    names = {empty.name, still_open.name, done.name}
    every: dict[str, Any] = {"state_filters": [], "producer_id_filters": []}

    def ask(note: str, version: int, **filters: Any) -> None:
        def show(answer: Any) -> Any:
            rows = [row for row in answer.transaction_states if row.transactional_id in names]
            return {
                "error": answer.error_code,
                "unknown": sorted(answer.unknown_state_filters),
                "found": sorted((row.transactional_id, row.transaction_state) for row in rows),
            }

        run.client.ask(ListTransactionsRequest, version, note, show, **{**every, **filters})

    for version in run.versions(ListTransactionsRequest):
        ask("all", version)
        for states in (["Ongoing"], ["Empty", "CompleteCommit"], ["ongoing"], ["Ongoing", "Open", "Open"], ["Dead"]):
            ask(f"states {states}", version, state_filters=states)
        ask("producers", version, producer_id_filters=[done.id, empty.id])
        ask("unknown producer", version, producer_id_filters=[-5])
    for version in run.versions(ListTransactionsRequest, 1):
        for duration_ms in (-2, 0, 3_600_000):
            ask(f"longer than {duration_ms}", version, duration_filter=duration_ms)
    for version in run.versions(ListTransactionsRequest, 2):
        last = done.name[-1]
        for pattern in ("", f".*{last}", last, ".*transaction[0-9]+", "(", "*", "(?i).*TRANSACTION.", ".*(?=x)", None):
            ask(f"pattern {pattern}", version, transactional_id_pattern=pattern)
