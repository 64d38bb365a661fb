"""Says how to fix a finding if its run shows the cause. Otherwise it lists the usual causes, and calls them that."""

from __future__ import annotations

from collections.abc import Iterator, Mapping, Sequence
from typing import TYPE_CHECKING, Final

from klamm.explore.faults.fault import ABORTS, OFFSET_GAPS, Kind
from klamm.explore.faults.in_the_log import ODD_KEY
from klamm.explore.verdicts import Verdict
from klamm.system.humanize import counted
from klamm.tuples import NamedTuple

if TYPE_CHECKING:
    from klamm.explore.behaviour import Behaviour


class WeakWrites(NamedTuple):
    """The writes to a topic with `acks` 0 or 1. `unstored` records seemed written, but are not in the topic."""

    topic: str
    acks: int
    unstored: int


class Evidence(NamedTuple):
    """What has happened in a run.

    - `was_interrupted`: a process has exited, or the fault has stopped it.
    - `has_skipped`: a consumer without a valid offset has begun behind the input of a lost record.
    - `has_given_up_input`: the application has committed or acknowledged that input, and has got it only once. After an
      interruption, it had done so before the restart. klamm knows of no store in which the record could have waited.
    - `was_redelivered`: the application has got that input again, and still has written nothing for it.
    - `is_total`: the finding is about the last value of a key.
    - `weak_writes`: the writes without acks=all that lead to the lost output.
    """

    kind: Kind
    was_interrupted: bool = False
    keeps_exiting: bool = False
    has_skipped: bool = False
    has_given_up_input: bool = False
    was_redelivered: bool = False
    is_total: bool = False
    has_refused_write: bool = False
    has_unanswered_write: bool = False
    is_idempotent: bool = False
    has_failed_transaction: bool = False
    has_open_transaction: bool = False
    reads_uncommitted: bool = False
    weak_writes: Sequence[WeakWrites] = ()


class Advice(NamedTuple):
    text: str = ""
    is_cause_known: bool = False


class _Fix(NamedTuple):
    """A general sentence, and a further one for each client library."""

    general: str
    by_client: Mapping[str, str] = {}


# -- fixes --

_CHECK_WRITES: Final = _Fix(
    "Do not commit the input if its write has failed.",
    {
        "librdkafka": "In librdkafka, flush() does not raise: the error goes only to the delivery callback.",
        "java": "In Java, flush() does not throw: the error goes only to the future and the callback of send().",
        "kafka-python": "In kafka-python, only get() on the future of send() raises the error, and not flush().",
        "aiokafka": "In aiokafka, the error comes from send_and_wait(), or from the future that send() returns.",
        "franz-go": "In franz-go, the error comes from ProduceSync, or goes to the promise.",
        "sarama": "In Sarama, the error comes from a SyncProducer, or goes to the Errors() channel.",
        "kafkajs": "In KafkaJS, a handler that returns without an error has its record committed.",
    },
)
_COMMIT_LAST: Final = _Fix(
    "Commit an offset only after the output for all earlier records is acknowledged.",
    {
        "librdkafka": "In librdkafka, that needs enable.auto.commit=false, or enable.auto.offset.store=false.",
        "java": "In Java, that needs enable.auto.commit=false, unless the work is done before the next poll().",
        "kafka-python": "In kafka-python, that needs enable_auto_commit=False.",
        "aiokafka": "In aiokafka, that needs enable_auto_commit=False.",
        "franz-go": "In franz-go, that needs DisableAutoCommit or AutoCommitMarks.",
        "sarama": "In Sarama, MarkMessage must follow the write.",
        "kafkajs": "In KafkaJS, eachMessage must await the write.",
    },
)
_EARLIEST: Final = _Fix(
    "Start at the earliest offset if the group has no valid one.",
    {
        **dict.fromkeys(("librdkafka", "java"), "Set auto.offset.reset=earliest."),
        **dict.fromkeys(("kafka-python", "aiokafka"), 'Set auto_offset_reset="earliest".'),
        "franz-go": "Set ConsumeResetOffset to the start.",
        "sarama": "Set Consumer.Offsets.Initial to OffsetOldest.",
        "kafkajs": "Subscribe with fromBeginning: true.",
    },
)
_IDEMPOTENCE: Final = _Fix(
    "Make the producer idempotent, so that the broker drops a repeated write.",
    {
        **dict.fromkeys(("librdkafka", "java"), "Set enable.idempotence=true."),
        **dict.fromkeys(("kafka-python", "aiokafka"), "Set enable_idempotence=True."),
        "franz-go": "Remove DisableIdempotentWrite.",
        "sarama": "Set Producer.Idempotent.",
        "kafkajs": "Create the producer with idempotent: true.",
    },
)
_READ_COMMITTED: Final = _Fix(
    "Read only committed records.",
    {
        **dict.fromkeys(("librdkafka", "java"), "Set isolation.level=read_committed."),
        **dict.fromkeys(("kafka-python", "aiokafka"), 'Set isolation_level="read_committed".'),
        "franz-go": "Set FetchIsolationLevel(ReadCommitted()).",
        "sarama": "Set Consumer.IsolationLevel to ReadCommitted.",
        "kafkajs": "Do not set readUncommitted.",
    },
)
_ACKS_ALL: Final = _Fix(
    "Write with acks=all, and treat the input as done only when its write has succeeded.",
    {
        **dict.fromkeys(("librdkafka", "java"), "Set acks=all."),
        **dict.fromkeys(("kafka-python", "aiokafka"), 'Set acks="all".'),
        "franz-go": "Set RequiredAcks(AllISRAcks()).",
        "sarama": "Set Producer.RequiredAcks to WaitForAll.",
        "kafkajs": "Send with acks: -1.",
        # klamm does not recognize kafka-go, the one common library in which acks=0 is a default.
        "": "In kafka-go, a Writer needs RequiredAcks: kafka.RequireAll.",
    },
)
_WITH_ACKS: Final = {
    0: "so it never learns that a write has failed",
    1: "so a write succeeds before the followers have it, and a new leader may lack it",
}
_ACKNOWLEDGE_LAST: Final = _Fix("Acknowledge an item only when its output is written, or is stored for a retry.")
_REWIND: Final = _Fix("If a transaction fails, abort it and go back to the committed offsets, or exit.")
_RETRY_THE_CALL: Final = _Fix(
    "Do not commit the input until its call to the dependency has succeeded: keep retrying, or exit."
)
_SKIP_OR_DIVERT: Final = "Get past a record that can never be processed: skip it, or write it to a dead-letter topic."
_GET_PAST: Final = {
    Kind.TOMBSTONE: _Fix(f"{_SKIP_OR_DIVERT} This one has no value, no headers, and the key {ODD_KEY}."),
    Kind.GARBAGE: _Fix(f"{_SKIP_OR_DIVERT} This one has a binary value, no headers, and the key {ODD_KEY}."),
    Kind.ODD_FIELD: _Fix(f"{_SKIP_OR_DIVERT} This one has an odd value in one field, and the key {ODD_KEY}."),
    Kind.MISSING_FIELD: _Fix(
        f"{_SKIP_OR_DIVERT} This one is valid JSON that lacks a field, and has the key {ODD_KEY}."
    ),
}
"""In these faults, nothing fails, so only the added record can have stopped the application."""

# -- usual causes --

_MARKS_TOO_EARLY: Final = "a record is marked as done or sent before its output is safe"
_ASSUMES_NO_GAPS: Final = "the code or an old client library assumes consecutive offsets, or a record in each fetch"
_IN_THE_INPUT: Final = {
    **dict.fromkeys(_GET_PAST, "an error at one record also drops or stops the records beside it"),
    **dict.fromkeys((*OFFSET_GAPS, *ABORTS), _ASSUMES_NO_GAPS),
    Kind.BACKLOG: "one fetch is expected to return the whole log",
    Kind.LARGE_RECORDS: "the fetch size or the producer's request size is too small for the largest record",
    Kind.OFFSET_OUT_OF_RANGE: "the consumer has no way to go on after retention has deleted its next record",
    Kind.CONCURRENT_ITEMS: "the handlers share a variable or a producer without a lock",
    Kind.SECOND_INSTANCE: "two instances take the same work, because no lock or lease keeps them apart",
}
"""In these faults, no request fails."""
_UNEXPECTED_REBALANCE: Final = "a failed commit or a rebalance ends the consumer, or drops the records that it holds"
_HANGING_TRANSACTION: Final = (
    "a call of a transaction waits forever, as send_offsets_to_transaction() of librdkafka 2.16 can in spite of its "
    "timeout, so that only a watchdog timer helps"
)
_REBALANCES: Final = (Kind.REBALANCE_AT_WRITE, Kind.REBALANCE_AT_COMMIT, Kind.FENCED_MEMBER, Kind.SECOND_MEMBER)
_CLOSED_CONNECTIONS: Final = (
    Kind.LOST_RESPONSE,
    Kind.BROKER_DOWN,
    Kind.BROKER_RESTART,
    Kind.LEADER_CHANGE,
    Kind.BROKER_REMOVED,
)
_FAILED_CALLS: Final = (
    Kind.DEPENDENCY_DOWN,
    Kind.DEPENDENCY_STALL,
    Kind.CUT_REQUEST,
    Kind.CUT_RESPONSE,
    Kind.ERROR_STATUS,
    Kind.REFUSED_SCHEMA,
)


def advice_for(verdict: Verdict, evidence: Evidence, behaviour: Behaviour) -> Advice:
    fix = _fix(verdict, evidence, behaviour)
    if fix is not None:
        text = f"{fix.general} {fix.by_client.get(behaviour.client, '')}"
        return Advice(text.rstrip(), is_cause_known=True)
    causes = list(_usual_causes(verdict, evidence, behaviour))
    if not causes:
        return Advice("klamm has not seen the cause. The replay shows the timeline.")
    return Advice(f"Usual causes: {'; or '.join(causes)}.")


def _fix(verdict: Verdict, evidence: Evidence, behaviour: Behaviour) -> _Fix | None:
    """Return the fix for a cause that the evidence shows."""
    match verdict:
        case Verdict.LOST:
            return _fix_for_a_loss(evidence, behaviour)
        case Verdict.STUCK:
            return _GET_PAST.get(evidence.kind)
        case Verdict.READ_ABORTED if evidence.reads_uncommitted:
            return _READ_COMMITTED
        case Verdict.DUPLICATED | Verdict.WRONG_VALUE:
            has_retried = evidence.has_unanswered_write and not evidence.was_interrupted
            if has_retried and not evidence.is_idempotent and not evidence.was_redelivered:
                return _IDEMPOTENCE
    return None


def _fix_for_a_loss(evidence: Evidence, behaviour: Behaviour) -> _Fix | None:
    if evidence.has_skipped:
        return _EARLIEST
    # Before the causes below, because with such a write even the right order of the steps loses the record.
    for topic, acks, unstored in evidence.weak_writes:
        if unstored:
            cause = f"The producer writes {topic} with acks={acks}, {_WITH_ACKS[acks]}."
            fact = f"The topic lacks {counted(unstored, 'record')} that it has sent."
            return _ACKS_ALL._replace(general=f"{cause} {fact} {_ACKS_ALL.general}")
    if not evidence.has_given_up_input:
        return None
    has_failed_write = evidence.has_refused_write or evidence.has_unanswered_write
    has_failed_call = evidence.kind in _FAILED_CALLS
    if not behaviour.inputs:
        return _ACKNOWLEDGE_LAST if evidence.was_interrupted or has_failed_write or has_failed_call else None
    if evidence.was_interrupted:  # the work was only in the process's memory, but was already committed
        return _COMMIT_LAST
    if evidence.has_failed_transaction:
        return _REWIND
    if has_failed_write:
        return _CHECK_WRITES
    return _RETRY_THE_CALL if has_failed_call else None


def _usual_causes(verdict: Verdict, evidence: Evidence, behaviour: Behaviour) -> Iterator[str]:
    if evidence.kind in _IN_THE_INPUT and verdict is not Verdict.READ_ABORTED:
        yield _IN_THE_INPUT[evidence.kind]
    match verdict:
        case Verdict.LOST:
            yield from _causes_of_a_loss(evidence, behaviour)
        case Verdict.STUCK:
            yield from _causes_of_a_standstill(evidence)
        case Verdict.READ_ABORTED:
            yield "the client library asks for committed records, but does not drop the aborted ones"
        case Verdict.DUPLICATED | Verdict.WRONG_VALUE:
            yield "work is repeated after a failure, as at-least-once delivery allows"
        case Verdict.REORDERED:
            yield "a key's later records are not held back while its failed one waits for a retry"
        case Verdict.BLOCKED:
            yield "the call to the dependency has no timeout"
            yield "its timeout is longer than --patience"
        case Verdict.CRASHED if evidence.kind in _REBALANCES:
            yield _UNEXPECTED_REBALANCE
        case Verdict.CRASHED if evidence.kind not in _IN_THE_INPUT:
            yield "the application exits on an error, which is fine if something restarts it"


def _causes_of_a_loss(evidence: Evidence, behaviour: Behaviour) -> Iterator[str]:
    if evidence.kind in _CLOSED_CONNECTIONS:  # a write that dies with its connection is not among the requests
        for topic in (each.topic for each in evidence.weak_writes if each.acks == 0):
            yield f"the producer writes {topic} with acks=0, {_WITH_ACKS[0]}"
    has_changed_process = evidence.was_interrupted or evidence.kind == Kind.SECOND_MEMBER
    if evidence.is_total and has_changed_process:
        yield "the state is only in memory or on the local disk"
        yield "it is stored after the offsets"
        return
    if evidence.was_redelivered:  # so neither an early commit nor an ignored error is the cause
        yield f"{_MARKS_TOO_EARLY}, so that its second delivery is skipped"
        return
    if evidence.was_interrupted and behaviour.inputs and not behaviour.committed:
        yield "the position is stored before its output is written, or is resumed one offset too high"
    elif evidence.was_interrupted:
        yield "the input is committed or acknowledged while its output is only in memory"
    if evidence.has_failed_transaction:
        yield "the application does not go back to the committed offsets after a failed transaction"
    if evidence.has_refused_write:
        yield "the error of a write is ignored or only logged"
    if evidence.kind in _FAILED_CALLS:
        yield "the failure of a call is ignored or only logged"
    if evidence.kind in _REBALANCES:
        yield _UNEXPECTED_REBALANCE
    elif evidence.kind not in _IN_THE_INPUT:
        yield _MARKS_TOO_EARLY


def _causes_of_a_standstill(evidence: Evidence) -> Iterator[str]:
    if evidence.kind in _IN_THE_INPUT:
        return
    if evidence.keeps_exiting:
        yield "a record that comes again after each restart fails again, for example on a unique key"
        return
    if evidence.has_open_transaction:
        yield _HANGING_TRANSACTION
    if evidence.kind in _REBALANCES:
        yield _UNEXPECTED_REBALANCE
    if evidence.kind in _FAILED_CALLS:
        yield "a broken connection is never opened again"
    yield "an error has ended a loop, task or thread while the process kept running"
