"""Watches what a cluster shows of the application: its requests, offsets and output. It changes nothing.

All topic names are stable ones (`names.py`).
"""

from __future__ import annotations

import contextlib
import math
from abc import ABC, abstractmethod
from collections import Counter
from collections.abc import Callable, Iterable, Iterator, Sequence
from typing import TYPE_CHECKING, Final

from klamm.control.errors import NOT_FOUND
from klamm.explore.behaviour import FETCHES, GROUP_APIS, Behaviour, first_fetch_offsets, is_from_streams
from klamm.explore.history import now_ms, requests_of
from klamm.explore.names import Names, topics_in_order
from klamm.explore.outputs import record_count
from klamm.system import real_time
from klamm.testing import Cluster, ControlError

if TYPE_CHECKING:
    from klamm.control.requests.decoding import Request
    from klamm.control.results import PartitionOffset
    from klamm.explore.options import Options
    from klamm.explore.outputs import Output
    from klamm.kproto.request import TopicPartition
    from klamm.schemas.record_json import DecodedRecord

STARTUP_FACTOR: Final = 4
"""How much slower than in the clean run a start may be. Several JVMs that start on two cores need that."""
_PAUSE_FACTOR: Final = 2.5
"""How many of its usual pauses an application may need for any progress. A fault can cost it a whole cycle."""
_SESSION_S: Final = 45.0
"""The default session timeout. A client that joins anew after an outage waits until its old session expires."""
_LONG_JOIN_MS: Final = 5000
"""A longer JoinGroup waits for a dead member: live ones rejoin at their next heartbeat, within 3 s."""
_OVERLAP_MS: Final = 200
"""The times in the request log can be off by a tenth of a second."""


class Observer(ABC):
    """`look` updates the attributes. Those that begin with `has_` count from the application's latest start."""

    def __init__(self, cluster: Cluster, options: Options, behaviour: Behaviour) -> None:
        self.cluster = cluster
        self.options = options
        self.behaviour = behaviour
        self.names = Names(behaviour.naming)
        self.output: Output = {}
        self.positions: list[PartitionOffset] = []
        self.groups: set[str] = set()
        """The groups that the running processes have used."""
        self.has_connected = False
        self.has_fetched = False
        self.has_received = False
        self.has_written = False
        self.is_streams = False
        self.startup_s = 0.0
        """The time from the latest start to the first fetch or write."""
        self.progress = 0
        """A number that grows whenever the application commits, acknowledges or writes more."""
        self.measure_output: Callable[[Output], int] = record_count
        self.started_ms = 0
        """The wall time of the latest start."""
        self.patience_s = options.patience_s
        """How long the application may make no progress, unless its usual pauses are longer."""
        self.output_max = math.inf
        self._looked_ms = 0
        self._started_s = real_time.monotonic()
        self._changed_s = self._started_s
        self._progressed_s = self._started_s
        self._counts: tuple[int, int] | None = None
        self._topics: list[str] = []

    def note_start(self, kept_groups: Iterable[str] = ()) -> None:
        """Forget what the former processes have done. A new process may use a new group."""
        self.started_ms = now_ms()
        self._looked_ms = self.started_ms
        self._started_s = real_time.monotonic()
        self.has_connected = False
        self.has_fetched = False
        self.has_received = False
        self.has_written = False
        self.groups = self.groups.intersection(kept_groups)

    def actual(self, topic: str) -> str:
        """Return a topic's name in this run."""
        return self.names.actual(topic) or topic

    # -- looking --

    def look(self, *, is_final: bool = False) -> None:
        """Update the attributes. If the output cannot be read, keep the former one, or with `is_final` raise."""
        topics = self.cluster.topics()
        if any(map(self.names.is_new, topics)):
            self.names.add(topics_in_order(self.cluster))
        self.read_requests()
        # The positions come first: an application writes before it commits, so this output is at least as new.
        self.positions = [row | {"topic": self.names.stable(row["topic"])} for row in self._positions()]
        self._topics = [self.names.stable(topic) for topic in topics]
        try:
            self.output = {topic: self.records_of(topic) for topic in self._topics if self._is_output(topic)}
        except ControlError:
            if is_final:
                raise
        self._note_progress()

    def _note_progress(self) -> None:
        passed_input = sum(row["offset"] or 0 for row in self.positions) + self._acknowledged_count()
        counts = (passed_input, record_count(self.output))
        if counts != self._counts:
            self._counts = counts
            self._changed_s = real_time.monotonic()
        progress = passed_input + self.measure_output(self.output)
        if progress > self.progress:
            self.progress = progress
            self.renew_patience()

    @abstractmethod
    def _is_output(self, topic: str) -> bool: ...

    def _acknowledged_count(self) -> int:
        return 0

    def _own_groups(self, request: Request) -> Sequence[str]:
        """Return the application's groups among those in a request."""
        return request.groups

    def read_requests(self) -> None:
        """Note what the application has done since the last look."""
        since_ms = max(self._looked_ms - _OVERLAP_MS, self.started_ms)
        self._looked_ms = now_ms()
        was_connected = self.has_connected
        was_working = self.is_working
        for request in requests_of(self.cluster, f"Metadata|ApiVersions|Produce|{GROUP_APIS}", since=since_ms):
            self.has_connected = True
            if request.api == "Produce" and set(request.topics).difference(self.options.ignored):
                self.has_written = True
            if is_from_streams(request):
                self.is_streams = True
            self.groups.update(self._own_groups(request))
        # A fetch gets its response later, so these are read again from the start. Only the first run needs to know.
        awaits_delivery = not self.behaviour.is_known and not self.has_received
        if awaits_delivery or not self.has_fetched:
            fetches = self.fetches()
            self.has_fetched = bool(fetches)
            self.has_received = any(each.delivered for each in fetches)
        if self.has_connected != was_connected or self.is_working != was_working:
            self.restart_timers()
            self.startup_s = self.running_s if self.is_working else 0

    @property
    def is_working(self) -> bool:
        return self.has_fetched or self.has_written

    def fetches(self) -> list[Request]:
        """Return the fetches since the latest start."""
        return requests_of(self.cluster, FETCHES, since=self.started_ms)

    def _positions(self) -> Iterator[PartitionOffset]:
        for group in sorted(self.groups):
            with contextlib.suppress(ControlError):  # the group does not exist yet
                yield from self.cluster.offsets(group)["partitions"]

    def records_of(self, topic: str) -> Sequence[DecodedRecord]:
        """Read a topic, which is empty if it does not exist. Raises ControlError."""
        try:
            return [each._replace(topic=topic) for each in self.cluster.records(self.actual(topic), decode="json")]
        except ControlError as error:
            if error.status != NOT_FOUND:
                raise
        return []

    def input_records(self) -> list[DecodedRecord]:
        return [record for topic in self.behaviour.inputs for record in self.records_of(topic)]

    # -- times --

    def renew_patience(self) -> None:
        self._progressed_s = real_time.monotonic()

    def restart_timers(self) -> None:
        """Count both `quiet_s` and `idle_s` from now on."""
        self.renew_patience()
        self._changed_s = real_time.monotonic()

    @property
    def quiet_s(self) -> float:
        """How long the output and the committed offsets have not changed."""
        return real_time.monotonic() - self._changed_s if self.has_connected else 0

    @property
    def idle_s(self) -> float:
        """How long the application has made no progress."""
        return real_time.monotonic() - self._progressed_s

    @property
    def running_s(self) -> float:
        """The time since the latest start."""
        return real_time.monotonic() - self._started_s

    @property
    def is_flooded(self) -> bool:
        return record_count(self.output) > self.output_max

    @property
    def is_out_of_patience(self) -> bool:
        behaviour = self.behaviour
        startup_s = STARTUP_FACTOR * behaviour.startup_s
        may_be_warming_up = not behaviour.is_known and not self.is_working
        if not self.has_connected or may_be_warming_up:
            return self.running_s > max(self.options.start_timeout_s, startup_s)
        pauses_s = _PAUSE_FACTOR * (behaviour.pause_s + behaviour.commit_delay_s)
        # Twice the quiet time, so that an application that is merely at rest is recognized first.
        patience_s = max(self.patience_s, pauses_s, 2 * self.options.quiet_s)
        if self.running_s <= startup_s or self.idle_s <= patience_s:
            return False
        return self.idle_s > patience_s + _SESSION_S or not self._has_waited_to_join()

    def _has_waited_to_join(self) -> bool:
        """Return whether the group's coordinator has kept the application waiting since its latest progress."""
        joins = requests_of(self.cluster, "JoinGroup", since=self.started_ms)
        latest = {(each.client_id, *each.groups): each for each in joins}  # the client has given up any earlier one
        if any(not each.has_response for each in latest.values()):
            return True
        progressed_ms = now_ms() - 1000 * self.idle_s
        return any((each.response_time or 0) - max(each.time, progressed_ms) > _LONG_JOIN_MS for each in joins)

    # -- how far the application has read --

    def start_offsets(self) -> dict[TopicPartition, int]:
        """Return the offset at which the application has begun to read each partition since its latest start."""
        offsets = first_fetch_offsets(self.fetches())
        return {(self.names.stable(topic), index): offset for (topic, index), offset in offsets.items()}

    @property
    def has_committed(self) -> bool:
        """Whether the commits show that the application has passed all its input."""
        return self.behaviour.commits_promptly and not self.is_behind

    @property
    def has_unread_input(self) -> bool:
        """Whether the application has input left, by its commits or, if it commits rarely, by its fetches."""
        if self.behaviour.commits_promptly:
            return self.is_behind
        if not self.has_fetched:
            return bool(self.behaviour.inputs)
        ends = Counter[tuple[str, int]]()
        for fetch in self.fetches():
            for row in fetch.content.fetches:
                if row.offset is not None or row.end:
                    partition = (self.names.stable(row.topic), row.partition)
                    ends[partition] = max(ends[partition], row.offset or 0, row.end)
        for record in self.input_records():
            fetched_end = ends.get((record.topic, record.partition))
            if fetched_end is not None and record.offset >= fetched_end:
                return True
        return False

    @property
    def is_behind(self) -> bool:
        """Whether the application has input left, in the topics in which it is known to commit."""
        unread = self.unread(self.behaviour.committed)
        return unread is None or len(unread) > 0  # unknown positions count as behind

    def unread(self, topics: Sequence[str]) -> list[PartitionOffset] | None:
        """Return the partitions of `topics` that the application has neither committed nor skipped to the end.

        Returns None while the application's positions are unknown.
        """
        rows = [row for row in self.positions if row["topic"] in topics]
        # A topic that the application writes and reads back does not exist if a fault has prevented the first write.
        absent = set(self.behaviour.internal).difference(self._topics)
        existing = set(topics) - absent
        with_positions = {row["topic"] for row in rows}
        if not existing <= with_positions:
            return None
        lagging = [row for row in rows if self._lags(row)]
        if not lagging:
            return []
        starts = self.start_offsets()
        return [row for row in lagging if starts.get((row["topic"], row["partition"]), -1) < row["end"]]

    def _lags(self, row: PartitionOffset) -> bool:
        if row["offset"] is None:
            return row["lag"] > 0
        return row["lag"] > self.behaviour.resting_lag
