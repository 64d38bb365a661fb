"""What usually fixes a finding, chosen by the evidence of its run, with the details for each client library."""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from klamm.explore.faults.fault import ABORTS, OFFSET_GAPS, Kind
from klamm.explore.verdicts import Verdict
from klamm.tuples import NamedTuple

if TYPE_CHECKING:
    from klamm.explore.behaviour import Behaviour

_Advice = tuple[str, dict[str, str]]
"""A general sentence, and the details by client library."""

_CHECK_WRITES: Final[_Advice] = (
    "Check the result of every write, and do not commit the input if a write has failed.",
    {
        "librdkafka": "In librdkafka, flush() does not raise: the error goes only to the delivery callback.",
        "java": "Call get() on the future of send(), or pass a callback; flush() does not throw.",
        "kafka-python": "Call get() on the future of send(); flush() does not raise.",
        "aiokafka": "Use send_and_wait(), or await the future that send() returns.",
        "franz-go": "Use ProduceSync, or check the error in the promise.",
        "sarama": "Use a SyncProducer, or read the Errors() channel.",
        "kafkajs": "Await send(), and let its error leave the handler.",
    },
)
_COMMIT_LAST: Final[_Advice] = (
    "Commit an offset only after its output is acknowledged.",
    {
        "librdkafka": "Set enable.auto.commit=false and commit after flush(), or set enable.auto.offset.store=false "
        "and store the offset in the delivery callback.",
        "java": "Set enable.auto.commit=false, and call commitSync() after the sends have completed.",
        "kafka-python": "Set enable_auto_commit=False, and call commit() after the sends have completed.",
        "aiokafka": "Set enable_auto_commit=False, and call commit() after the sends have completed.",
        "franz-go": "Use DisableAutoCommit or AutoCommitMarks, and commit or mark after the writes.",
        "sarama": "Call MarkMessage after the write has succeeded.",
        "kafkajs": "Await the writes inside eachMessage.",
    },
)
_EARLIEST: Final[_Advice] = (
    "Start at the earliest offset if the group has no valid one.",
    {
        **dict.fromkeys(("librdkafka", "java"), "Set auto.offset.reset=earliest."),
        **dict.fromkeys(("kafka-python", "aiokafka"), 'Set auto_offset_reset="earliest".'),
        "franz-go": "Set ConsumeResetOffset to the start.",
        "sarama": "Set Consumer.Offsets.Initial to OffsetOldest.",
        "kafkajs": "Subscribe with fromBeginning: true.",
    },
)
_IDEMPOTENCE: Final[_Advice] = (
    "Make the producer idempotent, so that the broker drops a repeated write.",
    {
        **dict.fromkeys(("librdkafka", "java"), "Set enable.idempotence=true."),
        **dict.fromkeys(("kafka-python", "aiokafka"), "Set enable_idempotence=True."),
        "franz-go": "Remove DisableIdempotentWrite.",
        "sarama": "Set Producer.Idempotent.",
        "kafkajs": "Create the producer with idempotent: true.",
    },
)
_READ_COMMITTED: Final[_Advice] = (
    "Read only committed records.",
    {
        **dict.fromkeys(("librdkafka", "java"), "Set isolation.level=read_committed."),
        **dict.fromkeys(("kafka-python", "aiokafka"), 'Set isolation_level="read_committed".'),
        "franz-go": "Set FetchIsolationLevel(ReadCommitted()).",
        "sarama": "Set Consumer.IsolationLevel to ReadCommitted.",
        "kafkajs": "Do not set readUncommitted.",
    },
)
_AT_LEAST_ONCE: Final = (
    "At-least-once processing allows this. To avoid it, write the output and the offsets in one transaction, or let "
    "the readers ignore a record that they have seen."
)
_REBALANCE: Final = "After a rebalance, expect a commit to fail: keep polling, and go on from the committed offsets."
_KEEP_STATE: Final = (
    "Keep the state where it survives a restart on another machine, such as in a changelog topic or a database, and "
    "store it before the offsets."
)
_ACKNOWLEDGE_LAST: Final = (
    "Respond to the caller, or mark a row as sent, only when the event is safe: acknowledged by Kafka, or stored for a "
    "retry."
)
_RESUME: Final = "Store a position only after its output is written, and resume from exactly that position."
_REWIND: Final = "If a transaction fails, abort it and go back to the committed offsets, or exit."
_RETRY_THE_CALL: Final = "If a call to the dependency fails, retry it or exit. Do not commit or acknowledge the input."
_RECOVER: Final = (
    "After an error, either retry or exit, so that the application is restarted. Look for a loop, task or thread that "
    "has ended while the process kept running."
)
_STARTS_AGAIN: Final = "The application fails again after each restart. Its last output shows the error."
_NO_EVIDENCE: Final = "klamm has not seen why. The replay shows the timeline."
_KEEP_ORDER: Final = "If the order matters, hold back a key's later records until its failed one has been written."
_TIMEOUT: Final = "Check that each call to the dependency has a timeout. If it has a longer one, raise --patience."
_GAPS: Final = (
    "Do not assume that offsets are consecutive, or that each fetch has a record. If the client library stops here, "
    "update it."
)
_TIME_LIMIT: Final[_Advice] = (
    "Exit if a call of a transaction takes longer than a few seconds, so that the application is restarted.",
    {
        "librdkafka": "librdkafka 2.16 can wait forever in send_offsets_to_transaction(), even with a timeout, so "
        "use a watchdog timer. That happens if the coordinator's broker is gone, or if all connections were lost. "
        "metadata.recovery.strategy=none avoids the second case.",
    },
)
_FOR_THE_INPUT: Final = {
    Kind.TOMBSTONE: "Handle a record whose value is null: skip it, or treat it as a deletion.",
    Kind.GARBAGE: "Catch errors of parsing, and skip the record or write it to a dead-letter topic.",
    Kind.ODD_FIELD: "Validate the fields of a record, and skip an invalid one or write it to a dead-letter topic.",
    **dict.fromkeys((*OFFSET_GAPS, *ABORTS), _GAPS),
    Kind.BACKLOG: "Keep polling until the end of the log: one fetch may return only a part of it.",
    Kind.LARGE_RECORDS: "Let the fetch size and the producer's request size allow for the largest record of the topic.",
    Kind.OFFSET_OUT_OF_RANGE: "Decide what happens if retention has deleted the record at the committed offset.",
    Kind.CONCURRENT_ITEMS: "Protect what the handlers share, including the producer if it is not made for that.",
}
"""In these faults, nothing fails, so the input itself is the evidence."""
_REBALANCES: Final = (Kind.REBALANCE_AT_WRITE, Kind.REBALANCE_AT_COMMIT, Kind.FENCED_MEMBER, Kind.SECOND_MEMBER)
_FAILED_CALLS: Final = (Kind.DEPENDENCY_DOWN, Kind.DEPENDENCY_STALL, Kind.CUT_REQUEST, Kind.CUT_RESPONSE)


class Evidence(NamedTuple):
    """What has happened in a run.

    - `was_interrupted`: a process has exited, or the fault has stopped it.
    - `has_skipped`: a consumer without a valid offset has begun behind its records.
    - `is_total`: the finding is about the last value of a key.
    """

    kind: Kind
    was_interrupted: bool = False
    keeps_exiting: bool = False
    has_skipped: bool = False
    is_total: bool = False
    has_refused_write: bool = False
    has_unanswered_write: bool = False
    is_idempotent: bool = False
    has_failed_transaction: bool = False
    has_open_transaction: bool = False


def advice_for(verdict: Verdict, evidence: Evidence, behaviour: Behaviour) -> str:
    advice = _choose(verdict, evidence, behaviour)
    if isinstance(advice, str):
        return advice
    general, details = advice
    return f"{general} {details[behaviour.client]}" if behaviour.client in details else general


def _choose(verdict: Verdict, evidence: Evidence, behaviour: Behaviour) -> _Advice | str:
    match verdict:
        case Verdict.LOST:
            return _for_a_loss(evidence, behaviour)
        case Verdict.STUCK:
            return _for_a_standstill(evidence)
        case Verdict.READ_ABORTED:
            return _READ_COMMITTED
        case Verdict.DUPLICATED | Verdict.WRONG_VALUE:
            has_retried = evidence.has_unanswered_write and not evidence.was_interrupted
            if has_retried and not evidence.is_idempotent:
                return _IDEMPOTENCE
            return _AT_LEAST_ONCE if behaviour.inputs else "At-least-once delivery allows this. Readers must expect it."
        case Verdict.REORDERED:
            return _KEEP_ORDER
        case Verdict.BLOCKED:
            return _TIMEOUT
    if evidence.kind in _REBALANCES:
        return _REBALANCE
    return _FOR_THE_INPUT.get(evidence.kind, "This is fine if something restarts the application.")


def _for_a_loss(evidence: Evidence, behaviour: Behaviour) -> _Advice | str:
    if evidence.has_skipped:
        return _EARLIEST
    has_changed_process = evidence.was_interrupted or evidence.kind == Kind.SECOND_MEMBER
    if evidence.is_total and has_changed_process:
        return _KEEP_STATE
    if evidence.was_interrupted:  # the work was only in the process's memory, but was already marked as done
        if not behaviour.inputs:
            return _ACKNOWLEDGE_LAST
        return _COMMIT_LAST if behaviour.committed else _RESUME
    if evidence.has_failed_transaction:
        return _REWIND
    if evidence.has_refused_write or evidence.has_unanswered_write:
        _, by_client = _CHECK_WRITES
        return _CHECK_WRITES if behaviour.inputs else (_ACKNOWLEDGE_LAST, by_client)
    if evidence.kind in _FAILED_CALLS:
        return _RETRY_THE_CALL
    if evidence.kind in _REBALANCES:
        return _REBALANCE
    return _FOR_THE_INPUT.get(evidence.kind, _NO_EVIDENCE)


def _for_a_standstill(evidence: Evidence) -> _Advice | str:
    if evidence.kind in _FOR_THE_INPUT:
        return _FOR_THE_INPUT[evidence.kind]
    if evidence.keeps_exiting:
        return _STARTS_AGAIN
    if evidence.has_open_transaction:
        return _TIME_LIMIT
    return _REBALANCE if evidence.kind in _REBALANCES else _RECOVER
