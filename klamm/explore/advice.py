"""What usually fixes a finding, in general and with each client library."""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from klamm.explore.verdicts import Verdict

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
_REBALANCE: Final = "Expect a commit to fail after a rebalance: keep polling, and process the records again."
_KEEP_STATE: Final = (
    "Keep the state where it survives a restart on another machine, such as in a changelog topic or a database, and "
    "store it before the offsets."
)
_ACKNOWLEDGE_LAST: Final = (
    "Respond to the caller, or mark a row as sent, only after Kafka has acknowledged the write. If the service also "
    "writes to a database, store the event in an outbox table in the same transaction."
)
_AT_A_DEPENDENCY: Final = {
    **dict.fromkeys(
        ("dependency-down", "dependency-stall", "cut-request", "cut-response"),
        "If a call to the dependency fails, retry it or exit. Do not commit or acknowledge the input.",
    ),
    **dict.fromkeys(
        ("kill-before-request", "kill-after-request"),
        "Commit or acknowledge the input only after the dependency has confirmed the write.",
    ),
}
_GAPS: Final = (
    "Do not assume that offsets are consecutive, or that each fetch has a record. If the client library stops here, "
    "update it."
)
_OUTAGES: Final = "broker-down", "broker-restart", "leader-change", "broker-removed"
_CONCURRENT: Final = "Protect what the handlers share, including the producer if its library is not made for that."
_RECONNECT: Final = "Keep retrying while a broker is unreachable, or exit, so that the application is restarted."
_BY_KIND: Final = {
    "tombstone": "Handle a record whose value is null: skip it, or treat it as a deletion.",
    "garbage": "Catch errors of parsing, and skip the record or write it to a dead-letter topic.",
    **dict.fromkeys(("markers-and-gaps", "lone-markers", "compacted-batch"), _GAPS),
    **dict.fromkeys(("aborted-record", "repeated-aborts", "lone-abort"), _GAPS),
    **dict.fromkeys(_OUTAGES, _RECONNECT),
    "fenced-member": "After a rebalance, go on from the committed offsets. If the client does not rejoin, update it.",
    "concurrent-items": _CONCURRENT,
    "refused-write-and-commit": "After a failed write, go back to its record or exit, also if the commit fails.",
    "backlog": "Keep polling until the end of the log: one fetch may return only a part of it.",
    "large-records": "Let the fetch size and the producer's request size allow for the largest record of the topic.",
    "empty-disk": _KEEP_STATE,
    "transaction-timeout": "If a transaction fails, abort it and go back to the committed offsets, or exit.",
    "rebalance-at-write": _REBALANCE,
    "rebalance-at-commit": _REBALANCE,
    "second-member": "Finish or drop a partition's work before it is revoked, and resume from the committed offset.",
    "offset-out-of-range": "Decide what happens if retention has deleted the record at the committed offset.",
}
_RECOVER: Final = "After an error, either retry the record or exit, so that the application is restarted."
_TIME_LIMIT: Final[_Advice] = (
    "Exit if a call of a transaction takes longer than a few seconds, so that the application is restarted.",
    {
        "librdkafka": "librdkafka 2.16 can wait forever in send_offsets_to_transaction(), even with a timeout, so "
        "use a watchdog timer. That happens if the coordinator's broker is gone, or if all connections were lost. "
        "metadata.recovery.strategy=none avoids the second case.",
    },
)


def advice_for(kind: str, verdict: str, behaviour: Behaviour, *, has_jumped: bool, is_total: bool) -> str:
    """Return what usually fixes this verdict after a fault of this kind.

    With `has_jumped`, a consumer without an offset has begun at the end of a partition. With `is_total`, the finding
    is about the last value of a key.
    """
    if verdict == Verdict.LOST and not (has_jumped or kind == "offset-out-of-range"):
        if kind == "empty-disk" or (is_total and kind.startswith(("kill", "graceful", "second"))):
            return _KEEP_STATE
        if not behaviour.inputs and kind.startswith(("kill", "graceful")):
            return _ACKNOWLEDGE_LAST
        if kind in _AT_A_DEPENDENCY:
            return _AT_A_DEPENDENCY[kind]
    if (chosen := _with_details(kind, verdict, behaviour, has_jumped=has_jumped)) is not None:
        general, details = chosen
        return f"{general} {details[behaviour.client]}" if behaviour.client in details else general
    if verdict in (Verdict.DUPLICATED, Verdict.WRONG_VALUE):
        return _AT_LEAST_ONCE
    if verdict == Verdict.CRASHED and (kind in _OUTAGES or kind not in _BY_KIND):
        return "This is fine if something restarts the application."
    return _BY_KIND.get(kind, _RECOVER)


def _with_details(kind: str, verdict: str, behaviour: Behaviour, *, has_jumped: bool) -> _Advice | None:
    if verdict == Verdict.READ_ABORTED:
        return _READ_COMMITTED
    if verdict == Verdict.DUPLICATED and kind == "lost-response":
        return _IDEMPOTENCE
    if verdict == Verdict.STUCK and kind in ("lost-response", "broker-removed") and behaviour.commits_in_transaction:
        return _TIME_LIMIT
    if verdict != Verdict.LOST:
        return None
    if kind == "offset-out-of-range" or has_jumped:
        return _EARLIEST
    if kind in ("refused-write", "lost-response", "replicas-down", *_OUTAGES):
        return _CHECK_WRITES if behaviour.inputs else (_ACKNOWLEDGE_LAST, _CHECK_WRITES[1])
    return _COMMIT_LAST if kind.startswith(("kill", "graceful")) else None
