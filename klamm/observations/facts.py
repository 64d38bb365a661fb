"""The facts about clients' requests on which the rules work. All times are seconds on the request log's clock."""

from __future__ import annotations

import math
import re
from typing import TYPE_CHECKING, Any, Final, Literal, TypedDict

from klamm.tuples import NamedTuple

if TYPE_CHECKING:
    from collections.abc import Iterable, Mapping

_NUMBERED: Final = re.compile(r"(?<=producer-)\d+$")
_ROWS_MAX: Final = 5000
"""The maximum length of each list of facts. They are sent to another process in one step, which must be short."""


class Observation(TypedDict):
    """A rule's result. `klamm.control.results.Observation` is its public form, and mypy checks that the two agree."""

    kind: Literal["producer-per-message", "commit-too-low", "resume-too-high", "key-in-two-partitions"]
    text: str


class Write(NamedTuple):
    """Consecutive records that one producer has sent to a partition.

    - `client` is None if klamm has written the records itself.
    - `offset` and `timestamp_ms` belong to the first record. `offset` is -1 unless the response shows a success.
    - `opened_s` is when the connection was opened. It is None if the log may lack earlier writes of the connection,
      or if the broker may have closed it.
    - `library` is the client library, from the connection's ApiVersions request. It is empty if that is unknown.
    """

    time_s: float
    client: str | None
    topic: str
    partition: int
    offset: int
    records: int
    timestamp_ms: int
    node: int = -1
    connection: int = -1
    opened_s: float | None = None
    producer_id: int = -1
    is_transactional: bool = False
    library: str = ""


class Read(NamedTuple):
    """A consumer's fetch of a partition at `offset`. Repeated fetches that have returned nothing are omitted.

    - `end` is the offset after the last record that is known to have been returned. Without one, it is `offset`.
    - `log_end` is the end of what the consumer could read, or -1 if the response does not say.
    - `is_committed` means that the consumer uses the isolation level read_committed.
    - `is_first` means that this is certainly the connection's first fetch of the partition.
    - `active_s` is the time of the connection's last fetch of any partition.
    """

    time_s: float
    client: str
    topic: str
    partition: int
    offset: int
    end: int
    log_end: int
    response_s: float
    error_code: int
    is_committed: bool
    is_first: bool
    active_s: float
    connection: int = -1


class Offset(NamedTuple):
    """An offset that a client has committed or looked up. `group` and `member` are empty if the request has none."""

    time_s: float
    client: str
    topic: str
    partition: int
    offset: int
    group: str = ""
    member: str = ""


class Membership(NamedTuple):
    """A member's request to join or to leave a group."""

    time_s: float
    client: str
    group: str
    member: str
    has_left: bool


class PartitionCount(NamedTuple):
    """The number of partitions that a Metadata response has shown to a client."""

    time_s: float
    client: str
    topic: str
    partitions: int


class Facts:
    """The facts of one or more brokers. Facts about consumers are complete only from `complete_since_s` on."""

    def __init__(self, complete_since_s: float = 0.0) -> None:
        self.complete_since_s = complete_since_s
        self.writes: list[Write] = []
        self.reads: list[Read] = []
        self.commits: list[Offset] = []
        self.fetched_offsets: list[Offset] = []
        """The results of OffsetFetch."""
        self.listed_offsets: list[Offset] = []
        """The results of ListOffsets."""
        self.memberships: list[Membership] = []
        self.partition_counts: list[PartitionCount] = []

    @classmethod
    def from_json(cls, value: Mapping[str, Any]) -> Facts:
        """Rebuild the facts that another broker has sent as the JSON of `vars(facts)`."""
        facts = cls(value["complete_since_s"])
        for name, kind in _LISTS.items():
            setattr(facts, name, [kind(*row) for row in value[name]])
        return facts

    def trim(self) -> None:
        """Drop the oldest facts of each list that is too long.

        The lists about consumers are all cut at the same time, or a dropped fetch would look like a skipped record.
        Each list must be in order of time. klamm's own writes have no time, and are always kept.
        """
        own = [write for write in self.writes if write.client is None]
        self.writes = own + self.writes[len(own) :][-_ROWS_MAX:]
        self.partition_counts = self.partition_counts[-_ROWS_MAX:]
        lists = {name: getattr(self, name) for name in _LISTS if name not in ("writes", "partition_counts")}
        for rows in lists.values():
            if len(rows) > _ROWS_MAX:
                after_dropped_s = math.nextafter(rows[-_ROWS_MAX - 1].time_s, math.inf)
                self.complete_since_s = max(self.complete_since_s, after_dropped_s)
        for name, rows in lists.items():
            setattr(self, name, [row for row in rows[-_ROWS_MAX:] if row.time_s >= self.complete_since_s])


_LISTS: Final[Mapping[str, type[Any]]] = {
    "writes": Write,
    "reads": Read,
    "commits": Offset,
    "fetched_offsets": Offset,
    "listed_offsets": Offset,
    "memberships": Membership,
    "partition_counts": PartitionCount,
}


def merged(parts: Iterable[Facts]) -> Facts:
    """Merge all brokers' facts, oldest first. Facts about consumers are kept from when every log is complete."""
    parts = list(parts)
    facts = Facts(max((part.complete_since_s for part in parts), default=0.0))
    for name in _LISTS:
        rows = [row for part in parts for row in getattr(part, name)]
        setattr(facts, name, sorted(rows, key=lambda row: row.time_s))
    facts.trim()
    return facts


def producer_name(client: str) -> str:
    """Return a client id without the number that libraries give each new producer: "producer-7" is "producer-*"."""
    return _NUMBERED.sub("*", client)


def shown_client(client: str) -> str:
    return f"client {client}" if client else "a client without an id"
