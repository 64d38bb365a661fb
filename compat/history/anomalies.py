"""Defines anomalies: violations of Kafka's guarantees, such as a lost record, with the events that led to them."""

from __future__ import annotations

from collections.abc import Sequence
from enum import Enum
from typing import NamedTuple


class Kind(Enum):
    """A kind of anomaly, listed worst first. `summary` says what went wrong, and `effect` how applications suffer."""

    LOST_WRITE = "A record that was acknowledged, or was read before, is missing.", "Applications lose data."
    UNREADABLE = "Acknowledged records can no longer be read.", "Applications lose data."
    PARTIAL_TRANSACTION = "Only a part of a transaction is visible.", "Transactions are not atomic."
    ABORTED_READ = (
        "A transaction is visible although it was not committed.",
        "Consumers with read_committed process data that they must not see.",
    )
    UNFENCED_PRODUCER = (
        "The server acknowledges the commit of a transaction that it must already have aborted.",
        "A producer that was replaced, or was too slow, takes its records for committed.",
    )
    DUPLICATE_WRITE = "A record is stored twice.", "Consumers process it twice."
    REORDERED_WRITE = "A producer's records are out of order.", "Consumers see an older update after a newer one."
    INVENTED_RECORD = "A record was read that no client has sent to that partition.", "Consumers get wrong data."
    WRONG_OFFSET = (
        "A record's offset differs from the one that was acknowledged or read before.",
        "Consumers that resume at an offset skip or repeat records.",
    )
    REUSED_OFFSET = "Two records were acknowledged at the same offset.", "At most one of them can be there."
    REUSED_PRODUCER_ID = (
        "Two producers got the same producer id and epoch.",
        "The server can take one producer's records for duplicates of the other's, and drop them.",
    )
    LOST_COMMIT = "A committed offset has gone back.", "The group processes records again, or resets its position."
    INVENTED_COMMIT = "A group has an offset that no client has committed.", "The group skips or repeats records."
    STALE_COMMIT = (
        "The server accepts a commit from an earlier generation of a group.",
        "A former member can overwrite the offsets of a partition's new owner.",
    )
    TWO_OWNERS = "Two members of a group own the same partition at once.", "Both process the same records."
    BLOCKED_READER = (
        "The server keeps back records or offsets, although no open transaction precedes them.",
        "Consumers make no progress.",
    )
    STUCK_TRANSACTION = (
        "The transaction of a dead producer does not time out.",
        "Consumers with read_committed make no progress.",
    )
    STUCK_MEMBER = "A dead member stays in its group.", "No other member gets its partitions."
    REJECTED_REQUEST = (
        "The server rejects a valid request under load, with an error that clients do not retry.",
        "The client fails, stores duplicates, or loses its transaction or its place in the group.",
    )
    WRONG_LEADER_EPOCH = (
        "A leader epoch contradicts the log after the restart.",
        "Consumers that check leader epochs stall, or reset their position.",
    )
    WRONG_LEADER_ADDRESS = (
        "A leader hint has another address than Metadata has for that broker.",
        "Clients follow the hint after a leader change, and so bypass a proxy or lose the connection.",
    )

    def __init__(self, summary: str, effect: str) -> None:
        self.summary, self.effect = summary, effect


class Event(NamedTuple):
    """One event in the report of a broken guarantee, such as a send or a read. `time_s` is from `time.monotonic()`."""

    time_s: float
    text: str


class Anomaly(NamedTuple):
    kind: Kind
    history: Sequence[Event]

    def lines(self, start_s: float) -> list[str]:
        """Return one line of text for each event that led to this anomaly, with times relative to `start_s`."""
        return [f"{each.time_s - start_s:.3f} s: {each.text}" for each in self.history]
