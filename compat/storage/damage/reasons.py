"""Where klamm handles damage differently from Kafka, and why. This is the source of docs/internals/recovery.md.

A reason explains a difference of a copy only where klamm's own side is right in itself (`comparing.faults`).
"""

from __future__ import annotations

import itertools
from collections.abc import Callable
from typing import NamedTuple

from compat.storage.damage.comparing import Difference, Outcome, disorder, is_walkable, spans
from compat.storage.damage.node_files import NodeOutcome
from klamm.kproto.records import HEADER

_STATE = ("log_end", "last_stable", "recovery_point", "snapshots")


class Reason(NamedTuple):
    """`explains` tells whether a difference is of this kind; the texts are for people."""

    name: str
    when: str
    kafka: str
    klamm: str
    why: str
    explains: Callable[[Outcome, Difference], bool]


def _files(outcome: Outcome) -> set[str]:
    return {kind.file for kind in outcome.copy.kinds}


def _is_refusal(difference: Difference, *words: str) -> bool:
    return difference.name == "refusal" and bool(difference.kafka) and any(word in difference.kafka for word in words)


def _epochs_malformed(outcome: Outcome, difference: Difference) -> bool:
    return "epochs" in _files(outcome) and _is_refusal(
        difference, "checkpoint file", "NumberFormatException", "leader epoch entry"
    )


def _epochs_missing(outcome: Outcome, difference: Difference) -> bool:
    """klamm has more, and all that it has more is what the batches say."""
    if difference.name != "epochs" or difference.klamm == difference.kafka:
        return False
    known = set()
    for data in outcome.klamm_facts["log"].values():
        known |= {HEADER.unpack_from(data, at)[2] for at in spans(data)[0]}
    ours = {epoch for epoch, _ in difference.klamm}
    has_all = {epoch for epoch, _ in difference.kafka} <= ours <= known
    return bool({"epochs", "segment"} & _files(outcome)) and has_all


def _epochs_contradicted(outcome: Outcome, difference: Difference) -> bool:
    """What klamm has otherwise is where the first batch of the epoch is."""
    if difference.name != "epochs":
        return False
    first: dict[int, int] = {}
    for _, data in sorted(outcome.klamm_facts["log"].items()):
        for at in spans(data)[0]:
            header = HEADER.unpack_from(data, at)
            first.setdefault(header[2], header[0])
    own = [entry for entry in difference.klamm if entry not in difference.kafka]
    missing = [entry for entry in difference.kafka if entry not in difference.klamm]
    return (
        not outcome.copy.is_clean
        and all(first.get(epoch) == start for epoch, start in own)
        and all(first.get(epoch) != start for epoch, start in missing)
    )


def _stray_name(outcome: Outcome, difference: Difference) -> bool:
    return "stray" in _files(outcome) and _is_refusal(difference, "NumberFormatException", "StringIndexOutOfBounds")


def _txnindex_refused(outcome: Outcome, difference: Difference) -> bool:
    return _is_refusal(difference, "aborted transaction version", "appended transactions must increase")


def _transaction_state_refused(outcome: Outcome, difference: Difference) -> bool:
    return _is_refusal(difference, "which was not started", "Expected transactional write")


def _index_not_checked(outcome: Outcome, difference: Difference) -> bool:
    if difference.name == "last_stable":
        # Kafka looks by the index for the batch where the oldest open transaction begins, and finds a later one.
        is_damaged = bool({"index", "inner log", "active log", "segment"} & _files(outcome))
        return is_damaged and outcome.is_somewhere_unread and difference.kafka > difference.klamm
    return difference.name in ("index", "timeindex") and not outcome.is_read_again(difference.offset)


def _end_by_wrong_index(outcome: Outcome, difference: Difference) -> bool:
    """Kafka's end is wrong, or it refuses over it; klamm's is that of the batches in the last segment."""
    if not outcome.copy.is_clean:
        return False
    if _is_refusal(difference, "CorruptRecord", "IllegalArgument", "InvalidRecord", "Overflow", "IndexOutOfBounds"):
        return True
    if outcome.kafka.log_end == outcome.klamm.log_end:
        return False
    if difference.name == "epochs":
        # Those behind the end go with it, and the broker's own begins there: of one side the first are left.
        shorter, longer = sorted((difference.kafka, difference.klamm), key=len)
        return bool(shorter == longer[: len(shorter)])
    return difference.name in _STATE


def _txnindex_not_checked(outcome: Outcome, difference: Difference) -> bool:
    return difference.name == "txnindex" and not outcome.is_read_again(difference.offset)


def _clean_tail(outcome: Outcome, difference: Difference) -> bool:
    if not outcome.copy.is_clean or difference.name not in ("log", "index", "timeindex", *_STATE):
        return False
    last = max(outcome.klamm_facts["log"])
    ours, theirs = outcome.klamm_facts["log"][last], outcome.kafka_facts["log"].get(last, b"")
    return len(theirs) > len(ours) and theirs.startswith(ours) and spans(ours)[1] == len(ours)


def _out_of_order(outcome: Outcome, difference: Difference) -> bool:
    """The log ends where offsets do not rise: what klamm has is a part of what Kafka was given."""
    return "offset" in disorder(outcome)


def _magic(outcome: Outcome, difference: Difference) -> bool:
    return "magic" in disorder(outcome)


def _producers_kept(outcome: Outcome, difference: Difference) -> bool:
    """Kafka has dropped snapshots, and with a clean stop what they said."""
    if difference.name == "snapshots":
        kept, left = difference.klamm, difference.kafka or {}
        return isinstance(kept, dict) and isinstance(left, dict) and left.items() <= kept.items()
    theirs, ours = outcome.kafka_facts.get("snapshots"), outcome.klamm_facts.get("snapshots")
    return difference.name == "last_stable" and theirs != ours and outcome.kafka.last_stable > outcome.klamm.last_stable


def _transaction_lost(outcome: Outcome, difference: Difference) -> bool:
    """No batch begins where the open transaction did."""
    if difference.name != "last_stable" or outcome.kafka.log_end != outcome.klamm.log_end:
        return False
    begins = {first for data in outcome.klamm_facts["log"].values() for first, _, _ in spans(data)[0].values()}
    return difference.klamm < difference.kafka and difference.klamm not in begins


def _missing_index(outcome: Outcome, difference: Difference) -> bool:
    """Kafka reads a segment again that has no offset index, and cuts it."""
    if difference.name == "epochs":
        return outcome.is_somewhere_unread and bool({"index", "segment"} & _files(outcome))
    is_missing = difference.offset not in outcome.given["index"]
    return difference.name in ("log", "txnindex") and is_missing and not outcome.is_read_again(difference.offset)


def _time_not_found(outcome: Outcome, difference: Difference) -> bool:
    """What Kafka is told by the time index of the segment in which it looks is not there."""
    is_time = difference.field.startswith(("told by time", "told max timestamp"))
    is_damaged = bool({"index", "timeindex", "inner log", "active log", "segment"} & _files(outcome))
    return is_time and is_damaged and difference.kafka != difference.klamm


def _below_the_start(outcome: Outcome, difference: Difference) -> bool:
    if difference.name != "txnindex":
        return False
    rows = [*(difference.kafka or ()), *(difference.klamm or ())]
    return all(last < outcome.klamm.log_start for _, _, last, _ in rows)


def _corrupt_snapshot_unread(outcome: Outcome, difference: Difference) -> bool:
    """The file is as it was given, and Kafka's is that of an undamaged log."""
    if difference.name != "snapshots" or difference.klamm != "corrupt" or "txnindex" not in _files(outcome):
        return False
    given, undamaged = (facts["snapshots"].get(difference.offset) for facts in (outcome.given, outcome.baseline))
    return bool(given == "corrupt" and difference.kafka == undamaged)


def _time_below_the_start(outcome: Outcome, difference: Difference) -> bool:
    """Kafka finds nothing, and the first segment with a batch of the time has them below the log start only."""
    if not difference.field.startswith("told by time") or difference.kafka != (0, -1, -1):
        return False
    wanted = int(difference.field.rpartition(" ")[2])
    for _, data in sorted(outcome.kafka_facts["log"].items()):
        found = [last for _, last, timestamp in spans(data)[0].values() if timestamp >= wanted]
        if found:
            return max(found) < outcome.kafka.log_start
    return False


def _foreign_segment(outcome: Outcome, difference: Difference) -> bool:
    """A segment that is not read again has batches in the range of the next one."""
    if not difference.name.startswith("told"):
        return False
    bases = sorted(outcome.given["log"])
    return any(
        not outcome.is_read_again(base)
        and any(first >= following for first, _, _ in spans(outcome.given["log"][base])[0].values())
        for base, following in itertools.pairwise(bases)
    )


def _error_in_between(outcome: Outcome, difference: Difference) -> bool:
    return difference.name.startswith("told") and outcome.is_somewhere_unread and not is_walkable(outcome)


def _lost_end(outcome: Outcome, difference: Difference) -> bool:
    """Kafka's last segments are empty, and behind the end of those that klamm has kept there is a gap."""
    kafkas, ours = outcome.kafka_facts["log"], outcome.klamm_facts["log"]
    gone = [base for base in kafkas if base not in ours]
    return bool(gone) and not any(kafkas[base] for base in gone) and min(gone) > max(ours, default=0)


REASONS: tuple[Reason, ...] = (
    Reason(
        "unreadable leader epochs",
        "`leader-epoch-checkpoint` cannot be read",
        "the log directory goes offline, or the broker ends with an exception",
        "the epochs are taken from the headers of the batches, with a warning",
        "the batches contain the same information; one damaged text file should not stop all partitions",
        _epochs_malformed,
    ),
    Reason(
        "missing leader epochs",
        "`leader-epoch-checkpoint` is missing or empty, and its batches exist",
        "only the epochs of the batches that recovery reads",
        "the epochs of all batches",
        "followers and consumers that request the end of an epoch get the right response instead of none",
        _epochs_missing,
    ),
    Reason(
        "leader epochs that contradict the batches",
        "`leader-epoch-checkpoint` contradicts the headers of batches that recovery reads",
        "the file is used, unless a batch has a higher epoch than the whole file",
        "the batches are used, and the file only for epochs whose first batches compaction has removed",
        "a file from before a truncation would keep in-sync replicas from finding where their logs differ",
        _epochs_contradicted,
    ),
    Reason(
        "a file name without an offset",
        "a file with the suffix of an index, a log or a snapshot has no number as its name",
        "the broker ends with a NumberFormatException",
        "the file is ignored",
        "it belongs to no segment",
        _stray_name,
    ),
    Reason(
        "an invalid transaction index",
        "an entry of a `.txnindex` has another version than 0, or the entries are not in ascending order",
        "the broker ends with an exception",
        "the file is rebuilt from the batches",
        "the batches contain the same information",
        _txnindex_refused,
    ),
    Reason(
        "a marker without its transaction",
        "a missing segment, or a readable snapshot of another log, hides where a transaction began",
        "the broker ends with an exception",
        "the marker is ignored",
        "the records exist and can be served",
        _transaction_state_refused,
    ),
    Reason(
        "wrong indexes",
        "an `.index` or `.timeindex` is wrong in a segment that recovery does not read",
        "the file is used: reads begin at a wrong position, and lookups by time miss records",
        "an entry is used only if it agrees with its batch, and the last time entry only if it agrees with the "
        "last batches; otherwise, or if a file is missing, both indexes are rebuilt",
        "a wrong index must not return wrong bytes or make retention delete too early",
        _index_not_checked,
    ),
    Reason(
        "a wrong transaction index",
        "a `.txnindex` contradicts the batches in a segment that recovery does not read",
        "the file is used: aborted records are served as committed ones, or the reverse",
        "an entry must agree with the marker and the first batch; otherwise the file is rebuilt",
        "a wrong index must not return wrong records",
        _txnindex_not_checked,
    ),
    Reason(
        "the end of the log after a wrong index",
        "the index of the last segment, or the segment itself, is wrong after a clean stop",
        "the end of the log is searched from the position in the index. It can be too low, so that offsets are "
        "used twice and later epochs are lost, or the broker ends with an exception",
        "the log ends after the last complete batch of the file",
        "an offset must not be used twice",
        _end_by_wrong_index,
    ),
    Reason(
        "an incomplete batch after a clean stop",
        "the last segment ends with an incomplete batch although the stop was clean",
        "the bytes stay, and the next batch is appended after them, where no consumer can read it",
        "the bytes are removed, with a warning",
        "appended records must be readable",
        _clean_tail,
    ),
    Reason(
        "offsets that do not increase",
        "a batch above the recovery point has a valid CRC, but its offset is not higher than the previous one "
        "(the CRC does not cover the offset)",
        "the batch is served with the wrong offset. If an index entry points to it, the whole segment is emptied,"
        " or the broker ends with an exception",
        "the log ends before the batch, as before any other damage",
        "a record must not be served with an offset that it never had",
        _out_of_order,
    ),
    Reason(
        "a batch of an unknown version",
        "the magic byte of a batch above the recovery point is higher than 2 (the CRC does not cover it)",
        "the batch is kept, and no client can read beyond it",
        "the log ends before the batch, as before any other damage",
        "no client can read the batch",
        _magic,
    ),
    Reason(
        "lost producer state",
        "snapshots are missing after a clean stop, or recovery has read a segment because of its missing index",
        "snapshots after that segment are removed. Without any snapshot, all producers and open transactions are lost",
        "valid snapshots are kept, and later producer state is read from the batches",
        "a duplicate must not be accepted as a new batch, and an open transaction must not count as finished",
        _producers_kept,
    ),
    Reason(
        "a damaged segment without its index",
        "the `.index` of a damaged segment below the recovery point is missing",
        "the segment is read again and truncated at the damage, in the middle of the log",
        "only the indexes are rebuilt; the damage stays where it is",
        "the batches after the damage can still be read",
        _missing_index,
    ),
    Reason(
        "an open transaction without its first batch",
        "the first batch of the oldest open transaction is lost or has another offset",
        "the last stable offset is that of the next existing batch",
        "the last stable offset is where the transaction began",
        "there are no records in between, so consumers get the same",
        _transaction_lost,
    ),
    Reason(
        "transactions below the log start",
        "recovery reads a segment that is completely below the log start",
        "producer state below the log start is dropped between segments, so transactions seem to begin with the "
        "segment",
        "producer state is kept from one segment to the next",
        "these records and transactions are never read again",
        _below_the_start,
    ),
    Reason(
        "damage in the way of a consumer",
        "a batch in a segment that recovery does not read has an impossible magic byte, length or offset",
        "a Fetch from before the damage gets an error or nothing, depending on the damaged field",
        "an impossible length gives the same CORRUPT_MESSAGE. Other damage is skipped or served unchanged, and "
        "the consumer's own check detects it",
        "both serve the undamaged batches unchanged",
        _error_in_between,
    ),
    Reason(
        "lookups by time with a wrong index",
        "a time index or its segment is damaged, and recovery does not read it",
        "ListOffsets by time or by the highest timestamp trusts the last entry of the index, and finds nothing or"
        " a record that is too late",
        "the entry must agree with the batches; otherwise the indexes are rebuilt",
        "the correct response only needs a check of the last batches of the segment",
        _time_not_found,
    ),
    Reason(
        "lookups by time near the log start",
        "the first segment with a record of the requested time has it only below the log start",
        "ListOffsets finds nothing, because it searches only that segment",
        "the next segments are searched too",
        "a consumer with a start time must not begin at the end of the log because older records were deleted",
        _time_below_the_start,
    ),
    Reason(
        "a segment with offsets of the next one",
        "a segment that recovery does not read is the file of another segment, and its batches are in the range "
        "of a later segment",
        "the batches are served at the place of the file name. Consumers skip the segments in between, and with "
        "read_committed even pass the last stable offset",
        "batches in the range of the next segment are skipped, and served from the segment to which they belong",
        "consumers must not skip existing records",
        _foreign_segment,
    ),
    Reason(
        "an unused corrupt snapshot",
        "an older `.snapshot` is damaged, and so is the `.txnindex` of the segment before it",
        "the segment is read again because of its `.txnindex`, which also rewrites the snapshot",
        "the `.txnindex` is rebuilt. The snapshot stays until it is needed; then it is found to be corrupt and removed",
        "an older snapshot and the batches after it replace it",
        _corrupt_snapshot_unread,
    ),
    Reason(
        "empty last segments",
        "after a crash the last segments are empty and the one before them ends too early, all above the compacted "
        "part of the log",
        "the log ends where the last segment begins. No follower can fetch beyond the gap or join the in-sync replicas",
        "the log ends after its last record",
        "the records in between are lost in any case, and the partition must be writable",
        _lost_end,
    ),
)


def explanation(outcome: Outcome, difference: Difference) -> Reason | None:
    """The first reason that explains a difference."""
    return next((reason for reason in REASONS if reason.explains(outcome, difference)), None)


_CHECKPOINT = "in Kafka the log directory goes offline, the only one ends the broker; klamm warns and ignores the file"
_FROM_START = f"{_CHECKPOINT}: recovery reads the logs from their start, which loses nothing"
_FIRST_SEGMENT = f"{_CHECKPOINT}: logs start with their first segment, as in Kafka if only a number is unreadable"
_WATERMARK = f"{_CHECKPOINT}: leaders determine their high watermarks again"
_NOT_NEEDED = "Kafka ends, because it reads the file at every start; klamm needs it only if there is no metadata log"

NODE_REASONS: dict[str, str] = {
    "recovery-point-offset-checkpoint, garbage": _FROM_START,
    "recovery-point-offset-checkpoint, wrong count": _FROM_START,
    "log-start-offset-checkpoint, garbage": _FIRST_SEGMENT,
    "log-start-offset-checkpoint, wrong count": _FIRST_SEGMENT,
    "replication-offset-checkpoint, garbage": _WATERMARK,
    "replication-offset-checkpoint, wrong count": _WATERMARK,
    "replication-offset-checkpoint, not a number": "Kafka runs and serves no partition; klamm warns and "
    "ignores the file: leaders determine their high watermarks again",
    "bootstrap.checkpoint, emptied": _NOT_NEEDED,
    "bootstrap.checkpoint, garbage": _NOT_NEEDED,
    "metadata log, emptied": "Kafka starts with new metadata and serves no partition; klamm refuses to start, so that "
    "the log can be restored",
    "metadata log, epochs are garbage": "Kafka ends; klamm takes the epochs from the batches, as in any log",
    "partition.metadata, deleted": "Kafka renames the directory as a stray and serves an empty log instead; klamm "
    "serves the records, because the metadata has this replica here, and writes the file again",
}
"""Damages of a node's files that end otherwise with klamm, and why; by the case's name without its state."""


def judge_node(name: str, kafka: NodeOutcome, klamm: NodeOutcome) -> tuple[str, str]:
    """(verdict, words) of one damage of a node's file."""
    if kafka.refusal and klamm.refusal:
        return "both refused", klamm.refusal
    told = f"kafka {kafka.refusal or list(kafka.read)}, klamm {klamm.refusal or list(klamm.read)}"
    if kafka == klamm:
        return "equal", f"both serve {list(klamm.read)}"
    reason = NODE_REASONS.get(name.removesuffix(", after SIGKILL"))
    return ("explained", f"{told}: {reason}") if reason else ("unexplained", told)
