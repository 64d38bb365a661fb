"""One run of the application, as the faults and the judge see it.

`Run` watches the cluster. Its two subclasses supply the input and the application's processes: `command_run.py` for
`klamm explore`, and `under_pytest/run_in_test.py` for a test. All topic names are stable ones (`names.py`).
"""

from __future__ import annotations

import contextlib
import math
import threading
import traceback
from abc import ABC, abstractmethod
from collections import Counter
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from typing import TYPE_CHECKING, Any, Final, TypeAlias

from klamm.control.tracking.crash_output import last_error
from klamm.control.tracking.timeline import Event
from klamm.explore import instances
from klamm.explore.behaviour import FETCHES, GROUP_APIS, Behaviour, first_fetch_offsets, is_from_streams
from klamm.explore.history import add_event, requests_of
from klamm.explore.names import Names, Naming, topics_in_order
from klamm.explore.options import Cancelled, ExploreError, Options
from klamm.explore.outputs import Doubts
from klamm.explore.rules import Rules
from klamm.proxy.secrets import redact
from klamm.system import real_time
from klamm.system.processes import status_text
from klamm.testing import Cluster, ControlError
from klamm.testing.applications.launches import CommandLaunch, Launch
from klamm.tuples import NamedTuple

if TYPE_CHECKING:
    from klamm.control.requests.decoding import Request
    from klamm.control.results import PartitionOffset
    from klamm.explore.items import Attempt
    from klamm.explore.outputs import Output
    from klamm.explore.relay import Relay
    from klamm.kproto.request import TopicPartition
    from klamm.schemas.record_json import DecodedRecord

Writer: TypeAlias = Callable[[Sequence[Any]], object]
"""Writes some input records of one topic, in place of a plain `produce`."""

_POLL_S: Final = 0.1
CRASHES_MAX: Final = 3
"""A service that exits this often without making progress is in a crash loop."""
STARTUP_FACTOR: Final = 4
"""How much slower than in the clean run a start may be. Several JVMs that start on two cores need that."""
_PAUSE_FACTOR: Final = 2.5
"""How many of its usual pauses an application may need for any progress. A fault can cost it a whole cycle."""
_SETTLED_S: Final = 0.3
"""How long an application that has committed its input gets for its last write, between two parts of the input."""
_SESSION_S: Final = 45.0
"""The default session timeout. A client that joins anew after an outage waits until its old session expires."""
_LONG_JOIN_MS: Final = 5000
"""A longer JoinGroup waits for a dead member: live ones rejoin at their next heartbeat, within 3 s."""
_OVERLAP_MS: Final = 200
"""The times in the request log can be off by a tenth of a second."""
_OUTPUT_LINES: Final = 20


class Exit(NamedTuple):
    """An exit of a service that klamm has not caused. `how` is a status or an exception, such as "status 1"."""

    service: str
    how: str
    lines: list[str]
    is_error: bool


def last_output(launch: Launch) -> list[str]:
    """Return a command's last lines. A long stack trace pushes its exception out of them, so that is repeated last."""
    if not isinstance(launch, CommandLaunch):
        return []
    lines, error = launch.last_lines(), last_error(redact(launch.output_end))
    return lines if not error or lines[-1:] == [error] else [*lines, error]


def exit_of(service: str, launch: Launch) -> Exit:
    if isinstance(launch, CommandLaunch):
        return Exit(service, status_text(launch.result), last_output(launch), launch.result != 0)
    lines = "".join(traceback.format_exception(launch.error)).splitlines()[-_OUTPUT_LINES:]
    return Exit(service, type(launch.error).__name__, lines, True)


class Run(ABC):
    """The application on a cluster, and what the cluster shows of it. `behaviour` is None in the very first run."""

    holds_back = False
    """Whether the last part of the input comes only with `write_later`, to show that the application still works."""
    can_tell_stuck = True
    """Whether the application is to blame if it makes no progress."""
    ends_with_odd_record = False
    """Whether no input follows a fault's record. An application that skips it may rightly never commit it."""
    relays: Mapping[str, Relay] = {}

    def __init__(
        self, options: Options, behaviour: Behaviour | None, cluster: Cluster, cancelled: threading.Event
    ) -> None:
        self.options, self.behaviour, self.cluster, self.cancelled = options, behaviour, cluster, cancelled
        self.names = Names(behaviour.naming if behaviour else Naming())
        self.rules = Rules(cluster, self.names)
        self.writers: dict[str, Writer] = {}
        self.last_partitions: dict[str, int] = {}
        """The partition of the record that `produce` has written last, by topic."""
        self.exits: list[Exit] = []
        self.output: Output = {}
        self.positions: list[PartitionOffset] = []
        self.groups: set[str] = set()
        """The groups that the running processes have used."""
        self.has_connected = self.has_fetched = self.has_written = self.has_received = self.is_streams = False
        """What the application has done since its latest start."""
        self.judged_ms = 0.0
        """When the fault was over, and the judge took over."""
        self.startup_s = 0.0
        """The time from the latest start to the first fetch or write."""
        self.progress: Callable[[Output], int] = lambda output: sum(map(len, output.values()))
        """Measures how much of its work the application has done, apart from its commits."""
        self._started_ms = self._looked_ms = 0
        self._started_s = self._changed_s = self._progressed_s = real_time.monotonic()
        self._may_restart = threading.Event()
        self._may_restart.set()
        self._state: object = None
        self._topics: list[str] = []
        self._progress = self._exits_at_progress = 0

    # -- the input --

    @abstractmethod
    def begin(self) -> None:
        """Let the first input arrive, and start the application."""

    def begin_with_backlog(self) -> None:
        """Begin like `begin`, but if klamm can choose, write the first records before the application starts."""
        self.begin()

    @abstractmethod
    def write_later(self, share: float = 1) -> None:
        """Let the input arrive that was held back, or this share of it."""

    @abstractmethod
    def insert(self, topic: str, write: Callable[[], object]) -> bool:
        """Begin the run, and call `write` while some of the topic's input is still to come. Returns whether it has."""

    @property
    @abstractmethod
    def has_input(self) -> bool:
        """Whether all input has reached the application or its topics, except what is held back."""

    @property
    def attempts(self) -> Sequence[Attempt]:
        """The calls of the command of `--input`."""
        return ()

    @property
    def hung_items(self) -> Sequence[str]:
        return ()

    @property
    def refuses_input(self) -> bool:
        return False

    def doubts(self) -> Doubts:
        return Doubts()

    def actual(self, topic: str) -> str:
        """Return a topic's name in this run."""
        return self.names.actual(topic) or topic

    def produce(self, topic: str, **arguments: Any) -> str:
        """Write input records, and return their transactional id. Raises ExploreError."""
        try:
            written = self.cluster.produce(self.actual(topic), timeout=self.options.start_timeout_s, **arguments)
        except ControlError as error:
            raise ExploreError(f"cannot write the input: {error}") from None
        self._touch()
        for record in written["records"][-1:]:
            self.last_partitions[topic] = record["partition"]
        return written["transactional_id"]

    # -- the application's processes --

    @property
    @abstractmethod
    def launches(self) -> Sequence[Launch]:
        """The latest start of each service."""

    @property
    def can_restart(self) -> bool:
        return True

    @abstractmethod
    def start(self) -> None:
        """Start the services again after `stop` or `kill`."""

    @property
    @abstractmethod
    def has_finished(self) -> bool:
        """Whether the application has ended as it should, so that nothing more will happen."""

    def terminate(self) -> None:
        """Send SIGTERM to the application, without waiting."""
        if running := [each for each in self.launches if not each.ended.is_set() and not each.is_stopping]:
            add_event(self.cluster, Event.SIGNALLED, "klamm sends SIGTERM to the application")
            for launch in running:
                instances.terminate(launch)

    def stop(self) -> bool:
        """Stop the application like `await_end`, and return whether SIGTERM was enough."""
        self.terminate()
        have_exited = [self.await_end(launch) for launch in self.launches]
        self.clean_up()
        return all(have_exited)

    def await_end(self, launch: Launch) -> bool:
        """Wait for a process that has got SIGTERM, and kill it if it does not exit. Returns whether it has exited."""
        is_futile = self.behaviour is not None and self.behaviour.ignores_sigterm
        has_exited = instances.wait(launch, self.options.quiet_s if is_futile else instances.STOP_S, self.cancelled)
        if isinstance(launch, CommandLaunch):
            instances.kill(launch)
        return has_exited

    def kill(self) -> None:
        """Kill all services, as if their machine had failed."""
        for launch in self.launches:
            if isinstance(launch, CommandLaunch):
                instances.kill(launch)
        add_event(self.cluster, Event.SIGNALLED, "klamm kills the application")
        self.clean_up()

    def expel(self, spared: Iterable[str] = ()) -> None:
        self._read_requests()
        for group in sorted(self.groups.difference(spared)):
            with contextlib.suppress(ControlError):  # the group has no members
                self.cluster.expel(group)

    def clean_up(self, spared: Iterable[str] = ()) -> None:
        """End the sessions and transactions of dead processes, instead of waiting for their timeouts.

        `spared` has the groups and transactional ids of the services that are still running.
        """
        self.expel(spared)
        abort_transactions(self.cluster, transactional_ids(self.cluster).difference(spared))

    def _note_start(self, kept_groups: Iterable[str] = ()) -> None:
        """Forget what the former processes have done. A new process may use a new group."""
        self._started_ms = self._looked_ms = real_time.time_ns() // 1_000_000
        self._started_s = real_time.monotonic()
        self.has_connected = self.has_fetched = self.has_written = self.has_received = False
        self.groups = self.groups.intersection(kept_groups)

    @property
    def is_crash_looping(self) -> bool:
        counts = Counter(each.service for each in self.exits[self._exits_at_progress :])
        return max(counts.values(), default=0) >= CRASHES_MAX

    @contextlib.contextmanager
    def outage(self) -> Iterator[None]:
        """Let the block cause and end an outage. A test's own calls wait until it is over."""
        with self.without_restarts():
            yield

    @contextlib.contextmanager
    def without_restarts(self) -> Iterator[None]:
        """Restart an application that exits only after the block, so that a lasting fault causes no crash loop."""
        self._may_restart.clear()
        try:
            yield
        finally:
            self._may_restart.set()
        self._touch()

    def sleep(self, duration_s: float) -> None:
        if self.cancelled.wait(duration_s):
            raise Cancelled

    # -- the output --

    def read_outside_output(self) -> Sequence[DecodedRecord]:
        """Return the rows of `--output`."""
        return ()

    def failed_check(self) -> CommandLaunch | None:
        """Run the command of `--check`, and return it if it has failed."""
        return None

    # -- watching --

    def until(self, condition: Callable[[], object], timeout_s: float | None = None) -> bool:
        """Watch the application until `condition` holds, and return whether it does.

        The wait also ends after `timeout_s`, and if the application has finished or makes no more progress.
        """
        began_s = self._progressed_s = real_time.monotonic()
        while True:
            with self._watching():
                has_finished = self.has_finished
                self.look()
                if condition():
                    return True
                if has_finished:
                    return False
            if self.is_stuck or (timeout_s is not None and real_time.monotonic() - began_s > timeout_s):
                return False
            self.sleep(_POLL_S)

    @abstractmethod
    def _watching(self) -> contextlib.AbstractContextManager[object]:
        """Return the context in which `until` looks at the cluster once."""

    def settle(self, or_until: Callable[[], object] = bool) -> None:
        """Wait until the application seems to be done with its input so far. No verdict depends on this guess."""
        self.until(lambda: or_until() or self._is_settled())

    def _is_settled(self) -> bool:
        behaviour = self.behaviour
        assert behaviour is not None
        if not self.has_input or not (self.has_fetched if behaviour.inputs else self.has_written):
            return False
        if behaviour.commits_promptly and not self.is_behind and self.quiet_s >= _SETTLED_S:
            return True
        return self.quiet_s >= behaviour.quiet_s(self.options) + behaviour.commit_delay_s  # it may await a full batch

    def look(self) -> None:
        """Update what is known about the application's output and its positions."""
        topics = self.cluster.topics()
        if any(map(self.names.is_new, topics)):
            self.names.add(topics_in_order(self.cluster))
        self._read_requests()
        self.rules.update()
        # The positions come first: an application writes before it commits, so this output is at least as new.
        self.positions = [row | {"topic": self.names.stable(row["topic"])} for row in self._positions()]
        self._topics = [self.names.stable(topic) for topic in topics]
        self.output = {topic: self.records_of(topic) for topic in self._topics if self._is_output(topic)}
        committed = sum(row["offset"] or 0 for row in self.positions)
        done, now_s = committed + sum(not each.error for each in self.attempts), real_time.monotonic()
        if (state := (done, sum(map(len, self.output.values())))) != self._state:
            self._state, self._changed_s = state, now_s
        if (progress := done + self.progress(self.output)) > self._progress:
            self._progress, self._progressed_s, self._exits_at_progress = progress, now_s, len(self.exits)

    @abstractmethod
    def _is_output(self, topic: str) -> bool: ...

    def _own_groups(self, request: Request) -> Sequence[str]:
        """Return the application's groups among those in a request."""
        return request.groups

    def _read_requests(self) -> None:
        """Note what the application has done since the last look."""
        since_ms = max(self._looked_ms - _OVERLAP_MS, self._started_ms)
        self._looked_ms = real_time.time_ns() // 1_000_000
        was = self.has_connected, self.has_fetched or self.has_written
        for request in requests_of(self.cluster, f"Metadata|ApiVersions|Produce|{GROUP_APIS}", since=since_ms):
            self.has_connected = True
            self.has_written |= request.api == "Produce" and bool({*request.topics}.difference(self.options.ignored))
            self.is_streams |= is_from_streams(request)
            self.groups.update(self._own_groups(request))
        # A fetch gets its response later, so these are read again from the start. Only a clean run needs to know.
        if not (self.has_received if self.behaviour is None else self.has_fetched):
            fetches = self.fetches()
            self.has_fetched, self.has_received = bool(fetches), any(each.delivered for each in fetches)
        if was != (self.has_connected, is_working := self.has_fetched or self.has_written):
            self._touch()
            self.startup_s = real_time.monotonic() - self._started_s if is_working else 0

    def _touch(self) -> None:
        """Give the application its full time from now on."""
        self._changed_s = self._progressed_s = real_time.monotonic()

    def fetches(self) -> list[Request]:
        """Return the fetches since the latest start."""
        return requests_of(self.cluster, FETCHES, since=self._started_ms)

    def start_offsets(self) -> dict[TopicPartition, int]:
        """Return the offset at which the application has begun to read each partition since its latest start."""
        offsets = first_fetch_offsets(self.fetches())
        return {(self.names.stable(topic), index): offset for (topic, index), offset in offsets.items()}

    @property
    def has_unfetched_input(self) -> bool:
        """Whether the fetches since the latest start have stopped before the last record of an input partition."""
        assert self.behaviour is not None
        ends = Counter[tuple[str, int]]()
        for row in (
            row for each in self.fetches() for row in each.content.fetches if row.offset is not None or row.end
        ):
            partition = self.names.stable(row.topic), row.partition
            ends[partition] = max(ends[partition], row.offset or 0, row.end)
        records = (record for topic in self.behaviour.inputs for record in self.records_of(topic))
        return any(each.offset >= ends.get((each.topic, each.partition), math.inf) for each in records)

    def _positions(self) -> Iterator[PartitionOffset]:
        for group in sorted(self.groups):
            with contextlib.suppress(ControlError):  # the group does not exist yet
                yield from self.cluster.offsets(group)["partitions"]

    def records_of(self, topic: str) -> Sequence[DecodedRecord]:
        with contextlib.suppress(ControlError):  # the application has deleted the topic, or a timeout
            return [each._replace(topic=topic) for each in self.cluster.records(self.actual(topic), decode="json")]
        return self.output.get(topic, [])

    @property
    def quiet_s(self) -> float:
        """How long the output and the committed offsets have not changed."""
        return real_time.monotonic() - self._changed_s if self.has_connected else 0

    @property
    def running_s(self) -> float:
        """The time since the latest start."""
        return real_time.monotonic() - self._started_s

    @property
    def is_stuck(self) -> bool:
        """Whether the application keeps crashing, or has made no progress for a long time."""
        behaviour, options = self.behaviour, self.options
        if self.is_crash_looping:
            return True
        start_s = STARTUP_FACTOR * behaviour.startup_s if behaviour else 0
        if not self.has_connected or (behaviour is None and not self.has_fetched and not self.has_written):
            return self.running_s > max(options.start_timeout_s, start_s)
        pause_s = behaviour.pause_s + behaviour.commit_delay_s if behaviour else 0
        # Twice the quiet time, so that an application that is merely at rest is recognized first.
        patience_s = max(options.patience_s, _PAUSE_FACTOR * pause_s, 2 * options.quiet_s)
        idle_s = real_time.monotonic() - self._progressed_s
        if self.running_s <= start_s or idle_s <= patience_s:
            return False
        return idle_s > patience_s + _SESSION_S or not self._has_waited_to_join()

    def _has_waited_to_join(self) -> bool:
        """Return whether the group's coordinator has kept the application waiting since its latest progress."""
        since_ms = real_time.time_ns() / 1e6 - 1000 * (real_time.monotonic() - self._progressed_s)
        joins = requests_of(self.cluster, "JoinGroup", since=self._started_ms)
        latest = {(each.client_id, *each.groups): each for each in joins}  # the client has given up any earlier one
        return any(not each.has_response for each in latest.values()) or any(
            (each.response_time or 0) - max(each.time, since_ms) > _LONG_JOIN_MS for each in joins
        )

    @property
    def is_behind(self) -> bool:
        """Whether the application has input left, in the topics in which it is known to commit."""
        topics = self.behaviour.committed if self.behaviour else []
        return bool(topics) and self.unread(topics) != []

    def unread(self, topics: Sequence[str]) -> list[PartitionOffset] | None:
        """Return the partitions of `topics` that the application has neither committed nor skipped to the end.

        Returns None while the application's positions are unknown.
        """
        rows = [row for row in self.positions if row["topic"] in topics]
        # A topic that the application writes and reads back does not exist if a fault has prevented the first write.
        absent = {*self.behaviour.internal}.difference(self._topics) if self.behaviour else ()
        if {*topics}.difference(absent, (row["topic"] for row in rows)):
            return None
        allowed = self.behaviour.resting_lag if self.behaviour else 0
        if rows := [row for row in rows if row["lag"] > (0 if row["offset"] is None else allowed)]:
            starts = self.start_offsets()
            rows = [row for row in rows if starts.get((row["topic"], row["partition"]), -1) < row["end"]]
        return rows

    @abstractmethod
    def observe(self) -> Behaviour:
        """Return what the application has done in this run."""


def transactional_inits(cluster: Cluster) -> list[Request]:
    return [each for each in requests_of(cluster, "InitProducerId") if each.content.transactional_id]


def transactional_ids(cluster: Cluster) -> set[str]:
    return {each.content.transactional_id for each in transactional_inits(cluster)}


def abort_transactions(cluster: Cluster, ids: Iterable[str]) -> None:
    for transactional_id in sorted(ids):
        with contextlib.suppress(ControlError):  # it has no open transaction
            cluster.end_transaction(transactional_id, commit=False)
