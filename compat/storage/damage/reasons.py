"""Where klamm handles damage differently from Kafka, and why. This is the source of docs/internals/recovery.md.

A reason only explains a difference if klamm's result also passes the independent check (`comparing.faults`).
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
        "The log directory goes offline, or the broker exits with an exception",
        "It logs a warning and rebuilds the epochs from the batch headers",
        "The batches contain the same information, and one damaged text file should not stop all partitions",
        _epochs_malformed,
    ),
    Reason(
        "missing leader epochs",
        "`leader-epoch-checkpoint` is missing or empty, but the log has batches",
        "It restores only the epochs of the batches that recovery reads",
        "It restores the epochs of all batches",
        "Followers and consumers that ask for an epoch's end offset should get the right answer",
        _epochs_missing,
    ),
    Reason(
        "leader epochs that contradict the batches",
        "`leader-epoch-checkpoint` contradicts the headers of batches that recovery reads",
        "It trusts the file, unless a batch has a higher epoch than any in the file",
        "It trusts the batches, and uses the file only for epochs whose first batches were compacted away",
        "A stale file from before a truncation would prevent in-sync replicas from finding where their logs diverge",
        _epochs_contradicted,
    ),
    Reason(
        "a file name without an offset",
        "An index, log or snapshot file has a name that is not a number",
        "The broker exits with a NumberFormatException",
        "It ignores the file",
        "The file does not belong to any segment",
        _stray_name,
    ),
    Reason(
        "an invalid transaction index",
        "A `.txnindex` entry has a version other than 0, or the entries are not in ascending order",
        "The broker exits with an exception",
        "It rebuilds the file from the batches",
        "The batches contain the same information",
        _txnindex_refused,
    ),
    Reason(
        "a marker without its transaction",
        "The start of a transaction cannot be found, because a segment is missing or a snapshot comes from another log",
        "The broker exits with an exception",
        "It ignores the marker",
        "The records exist and can be served",
        _transaction_state_refused,
    ),
    Reason(
        "wrong indexes",
        "An `.index` or `.timeindex` is wrong in a segment that recovery does not read",
        "It trusts the file, so reads start at the wrong position and timestamp lookups miss records",
        "It checks each entry against its batch before use, and the last time index entry against the last batches. "
        "If a check fails or a file is missing, it rebuilds both indexes",
        "A wrong index must not cause wrong reads or make retention delete data too early",
        _index_not_checked,
    ),
    Reason(
        "a wrong transaction index",
        "A `.txnindex` contradicts the batches in a segment that recovery does not read",
        "It trusts the file, so aborted records are served as committed, or vice versa",
        "It checks each entry against the transaction's marker and first batch, and rebuilds the file if they disagree",
        "A wrong index must not make consumers see the wrong records",
        _txnindex_not_checked,
    ),
    Reason(
        "a wrong index in the last segment",
        "After a clean shutdown, the last segment or its index is damaged",
        "It searches for the end of the log from the position in the index. The result can be too low, so that "
        "offsets are reused and later epochs are lost, or the broker exits with an exception",
        "It ends the log after the file's last complete batch",
        "An offset must never be used twice",
        _end_by_wrong_index,
    ),
    Reason(
        "an incomplete batch after a clean shutdown",
        "The last segment ends with an incomplete batch, although the shutdown was clean",
        "It keeps the bytes and appends the next batch after them, where no consumer can read it",
        "It logs a warning and removes the bytes",
        "Appended records must be readable",
        _clean_tail,
    ),
    Reason(
        "offsets that do not increase",
        "A batch above the recovery point has a valid CRC, but its offset is not higher than the previous batch's. "
        "The CRC does not cover the offset",
        "It serves the batch with the wrong offset. If an index entry points to the batch, the whole segment is "
        "emptied or the broker exits with an exception",
        "It truncates the log before the batch, as for any other damage",
        "A record must not be served with an offset that it never had",
        _out_of_order,
    ),
    Reason(
        "a batch with an unknown format version",
        "A batch above the recovery point has a magic byte higher than 2. The CRC does not cover this byte",
        "It keeps the batch, and no client can read past it",
        "It truncates the log before the batch, as for any other damage",
        "No client can read the batch",
        _magic,
    ),
    Reason(
        "lost producer state",
        "Producer snapshots are missing after a clean shutdown, or recovery reread a segment because its index was "
        "missing",
        "It deletes the snapshots after that segment. If no snapshot is left, all producers and open transactions are "
        "forgotten",
        "It keeps the valid snapshots, and rebuilds later producer state from the batches",
        "A duplicate must not be accepted as a new batch, and an open transaction must not count as finished",
        _producers_kept,
    ),
    Reason(
        "a damaged segment without its index",
        "A damaged segment below the recovery point has no `.index`",
        "It rereads the segment and truncates it at the damage, in the middle of the log",
        "It only rebuilds the indexes, and leaves the damage in place",
        "The batches after the damage can still be read",
        _missing_index,
    ),
    Reason(
        "an open transaction without its first batch",
        "The first batch of the oldest open transaction is lost or has a different offset",
        "The last stable offset moves to the next existing batch",
        "The last stable offset stays where the transaction began",
        "There are no records in between, so consumers see no difference",
        _transaction_lost,
    ),
    Reason(
        "transactions below the log start",
        "Recovery reads a segment that lies entirely below the log start offset",
        "It drops the producer state between such segments, so transactions appear to begin at the start of a segment",
        "It keeps the producer state from one segment to the next",
        "These records and transactions are never read again, so either result is harmless",
        _below_the_start,
    ),
    Reason(
        "damage that a consumer runs into",
        "A batch has an impossible magic byte, length or offset, in a segment that recovery does not read",
        "A Fetch that starts before the damage returns an error or no data, depending on the damaged field",
        "For an impossible length, it returns CORRUPT_MESSAGE, like Kafka. It skips other damage or serves it "
        "unchanged, and the consumer's own checks detect it",
        "Both servers serve the undamaged batches unchanged",
        _error_in_between,
    ),
    Reason(
        "timestamp lookups with a wrong index",
        "A time index or its segment is damaged, and recovery does not read it",
        "ListOffsets trusts the index's last entry. A lookup by timestamp or for the highest timestamp then finds "
        "nothing, or a record that is too late",
        "It checks the entry against the batches, and rebuilds the indexes if they disagree",
        "Getting the right answer only requires checking the segment's last batches",
        _time_not_found,
    ),
    Reason(
        "timestamp lookups near the log start",
        "In the first segment that matches the requested time, all matching records are below the log start offset",
        "ListOffsets finds nothing, because it searches only that segment",
        "It searches the following segments too",
        "A consumer that seeks to a time must not jump to the end of the log just because older records were deleted",
        _time_below_the_start,
    ),
    Reason(
        "a segment with a later segment's offsets",
        "A segment file contains batches from a later segment's offset range, and recovery does not read it",
        "It serves the batches at the position given by the file name. Consumers skip the segments in between, and "
        "`read_committed` consumers can even pass the last stable offset",
        "It skips those batches here, and serves them from the segment to which they belong",
        "Consumers must not skip existing records",
        _foreign_segment,
    ),
    Reason(
        "an unused corrupt snapshot",
        "An older `.snapshot` is damaged, and so is the `.txnindex` of the preceding segment",
        "It rereads the segment because of the `.txnindex`, which also rewrites the snapshot",
        "It rebuilds the `.txnindex` and leaves the snapshot alone. If the snapshot is ever needed, klamm detects the "
        "damage and deletes it",
        "An older snapshot and the batches after it contain the same state",
        _corrupt_snapshot_unread,
    ),
    Reason(
        "empty last segments",
        "After a crash, the last segments are empty and the segment before them ends too early. None of them has been "
        "compacted",
        "The log ends at the last segment's base offset. No follower can fetch past the gap or join the in-sync "
        "replicas",
        "The log ends after its last record",
        "The records in the gap are lost either way, and the partition must stay writable",
        _lost_end,
    ),
)


def explanation(outcome: Outcome, difference: Difference) -> Reason | None:
    """The first reason that explains a difference."""
    return next((reason for reason in REASONS if reason.explains(outcome, difference)), None)


_CHECKPOINT = (
    "Kafka takes the log directory offline, and exits if it is the only one. klamm logs a warning and ignores the file"
)
_FROM_START = f"{_CHECKPOINT}. Recovery then reads the logs from the beginning, which loses nothing"
_FIRST_SEGMENT = f"{_CHECKPOINT}. Each log then starts at its first segment, as in Kafka if only a number is unreadable"
_WATERMARK = f"{_CHECKPOINT}. Leaders then recompute their high watermarks"
_NOT_NEEDED = "Kafka exits, because it reads the file at every startup. klamm only needs it if there is no metadata log"

NODE_REASONS: dict[str, str] = {
    "recovery-point-offset-checkpoint, garbage": _FROM_START,
    "recovery-point-offset-checkpoint, wrong count": _FROM_START,
    "log-start-offset-checkpoint, garbage": _FIRST_SEGMENT,
    "log-start-offset-checkpoint, wrong count": _FIRST_SEGMENT,
    "replication-offset-checkpoint, garbage": _WATERMARK,
    "replication-offset-checkpoint, wrong count": _WATERMARK,
    "replication-offset-checkpoint, not a number": "Kafka runs, but serves no partitions. klamm logs a warning and "
    "ignores the file, and leaders recompute their high watermarks",
    "bootstrap.checkpoint, emptied": _NOT_NEEDED,
    "bootstrap.checkpoint, garbage": _NOT_NEEDED,
    "metadata log, emptied": "Kafka starts with new metadata and serves no partitions. klamm refuses to start, so "
    "that you can restore the log",
    "metadata log, epochs are garbage": "Kafka exits. klamm rebuilds the epochs from the batches, as for any other log",
    "partition.metadata, deleted": "Kafka renames the directory to a stray and serves an empty log instead. klamm "
    "serves the records and rewrites the file, because the metadata assigns this "
    "replica to the node",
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
