"""Grades a mismatch by what a real client would do with it."""

from __future__ import annotations

from enum import StrEnum
from typing import Final

from compat.harness.bounded_wire import RESPONSE_TO_ACKS_0
from compat.kit.differential.run import IGNORED_SETTINGS, TRANSIENT
from compat.kit.differential.step import Step
from compat.kit.findings import client_use
from compat.kit.findings.mismatches import Kind, Mismatch, is_failure
from compat.kit.findings.ordinary import is_ordinary
from klamm.kproto import errors
from klamm.proxy.normalize import Json


class Grade(StrEnum):
    """How severe a difference is, listed worst first. `MEANINGS` explains each grade."""

    SERIOUS = "serious"
    UNUSUAL = "unusual"
    COSMETIC = "cosmetic"


MEANINGS: Final = {
    Grade.SERIOUS: "data is lost, or ordinary clients break",
    Grade.UNUSUAL: "wrong only for unusual or invalid requests",
    Grade.COSMETIC: "no difference to clients",
}
_IGNORED: Final = "Clients do not act on this."


def rank(grade: str) -> int:
    """Return a sort key for a severity such as "serious": 0 for the worst, and higher numbers for milder ones."""
    return list(Grade).index(Grade(grade))


def grade_of(case: str, step: Step, mismatch: Mismatch) -> tuple[Grade, str]:
    """Rate how severe a difference between two responses is. Also return a sentence about its effect on clients."""
    grade = Grade.SERIOUS if is_ordinary(case, step.request) else Grade.UNUSUAL
    if mismatch.kind == Kind.ERROR:
        return _of_error(grade, mismatch.target, mismatch.reference)
    if mismatch.kind == Kind.FAILURE:
        if not is_failure(mismatch.target):
            return Grade.COSMETIC, "Clients do not rely on Kafka's failure to respond."
        if mismatch.target == RESPONSE_TO_ACKS_0:
            return grade, "Clients expect no response, so all later responses on the connection are off by one."
        return grade, "A client loses the connection and all requests that are pending on it."
    if mismatch.field == IGNORED_SETTINGS:
        return grade, "Records are deleted too early, or not compacted, although the application has asked otherwise."
    if mismatch.field == "baseOffset" and "retry" in step.request:
        return grade, "Either the retried batch is stored twice, or the producer reports a wrong offset for it."
    if mismatch.kind == Kind.STUCK:
        return grade, "A client that waits for the same thing makes no progress."
    effect = _use_of(step, mismatch)
    if effect is None:
        return Grade.COSMETIC, _IGNORED
    # Only the everyday cases accept every generation number and leader that clients accept.
    is_certain = step.api in client_use.FIELDS and (step.api != "JoinGroup" or case.startswith("everyday."))
    return grade if is_certain else Grade.UNUSUAL, effect


def _of_error(grade: Grade, target: int, reference: int) -> tuple[Grade, str]:
    if any({target, reference} <= codes for codes in client_use.SAME_REACTION):
        return Grade.COSMETIC, "Clients react to both in the same way."
    if reference == errors.UNKNOWN_SERVER_ERROR:
        return Grade.COSMETIC, "Kafka itself fails unexpectedly here, so clients do not rely on its response."
    if target == errors.UNSTABLE_OFFSET_COMMIT:
        return Grade.UNUSUAL, "A consumer waits for a transaction that does not concern its partition."
    if reference in client_use.ERRORS:
        return grade, client_use.ERRORS[reference]
    if target == errors.NONE:
        return grade, "The client is told that a request has succeeded although it must be rejected."
    if errors.info(target).retriable or target in TRANSIENT:
        return grade, "Clients retry this error until they time out."
    if reference == errors.NONE and target == errors.OUT_OF_ORDER_SEQUENCE_NUMBER:
        return grade, "An idempotent producer fails, or sends its records again and stores duplicates."
    if reference == errors.NONE:
        return grade, "The application gets an error."
    return Grade.UNUSUAL, "The application gets another kind of error."


def _use_of(step: Step, mismatch: Mismatch) -> str | None:
    """Return a sentence on how real clients use the field that differs, or None if they ignore the difference."""
    field, api = mismatch.field, step.api.partition(" ")[0]
    if mismatch.target is None and not mismatch.is_beside_error and (api, field) in client_use.NOT_NULL:
        return client_use.NOT_NULL[api, field]
    is_formal = mismatch.kind == Kind.NULL or (mismatch.kind == Kind.ORDER and not field.endswith("Values"))
    if mismatch.is_beside_error or is_formal or field in client_use.INFORMATIVE:
        return None
    if api not in client_use.FIELDS or not field:
        return "Applications and tools can read this field."
    uses = client_use.FIELDS[api]
    if api == "Fetch" and field in client_use.ONLY_READ_COMMITTED:
        return uses[field] if step.sent and getattr(step.sent.request, "isolation_level", 0) == 1 else None
    if api == "Fetch" and field in ("responses", "partitions") and not _has_records(mismatch.reference):
        return None  # a server may leave out a partition that has nothing new
    if api == "SyncGroup" and field in client_use.MAY_BE_NULL and mismatch.target is None:
        return None
    if api == "InitProducerId" and step.sent and getattr(step.sent.request, "transactional_id", None):
        return None  # a transactional producer accepts a new id; later steps show whether the old one is fenced
    if api == "OffsetFetch" and mismatch.kind in (Kind.MISSING, Kind.EXTRA):
        entry = mismatch.reference if mismatch.kind == Kind.MISSING else mismatch.target
        if all(row.get("committedOffset") == -1 for row in entry.get("partitions", [entry])):
            return None  # a partition without a committed offset may be left out
    return uses.get(field)


def _has_records(entry: Json) -> bool:
    """Return whether a topic or a partition of a Fetch response contains records."""
    rows = entry.get("partitions", [entry]) if isinstance(entry, dict) else []
    return any(isinstance(row.get("records"), dict) and row["records"].get("records") for row in rows)
