"""One run of the application on a new cluster. It restarts the application when it exits, as an orchestrator would."""

from __future__ import annotations

import contextlib
import math
import tempfile
import threading
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from typing import TYPE_CHECKING, Any, Final

from klamm.control.tracking.timeline import Event
from klamm.explore import instances
from klamm.explore.behaviour import FETCHES, GROUP_APIS, first_fetch_offsets
from klamm.explore.history import add_event, requests_of
from klamm.explore.options import Cancelled, ExploreError, Options
from klamm.system import real_time
from klamm.system.processes import status_text
from klamm.testing import Cluster, ControlError
from klamm.testing.applications.supervisor import cluster_variables

if TYPE_CHECKING:
    from klamm.control.requests.decoding import Request
    from klamm.control.results import PartitionOffset
    from klamm.control.seed import Seed
    from klamm.explore.behaviour import Behaviour
    from klamm.explore.outputs import Output
    from klamm.testing.applications.launches import CommandLaunch

_POLL_S: Final = 0.1
_SLOW_STEP_S: Final = 120.0
"""The time limit for the cluster's startup and for shell commands, unless `--start-timeout` is longer."""
CRASHES_MAX: Final = 3
"""An application that exits this often without making progress is in a crash loop."""
_HELD_BACK_SHARE: Final = 3
"""One in this many input records is held back until after the fault."""


@contextlib.contextmanager
def new_run(
    options: Options, behaviour: Behaviour | None, cancelled: threading.Event, *, holds_back: bool
) -> Iterator[Run]:
    """Start a cluster with the seed's topics and schemas, and run the `--before` command. Raises ExploreError."""
    arguments: dict[str, Any] = {"port": options.port, "registry": options.registry, "config": options.settings}
    slow_s = max(_SLOW_STEP_S, options.start_timeout_s)
    with (
        Cluster(
            seed=_without_records(options.seed), engine=options.engine, start_timeout=slow_s, **arguments
        ) as cluster,
        tempfile.TemporaryDirectory(prefix="klamm-explore-", ignore_cleanup_errors=True) as directory,
    ):
        servers = cluster.bootstrap_servers
        variables = cluster_variables(servers, None if options.registry is False else cluster.registry_url)
        places = {"bootstrap_servers": servers, "run_dir": directory}
        launcher = instances.Launcher({**variables, "KLAMM_RUN_DIR": directory}, places, cancelled, slow_s)
        with contextlib.closing(launcher):
            if options.before and (before := launcher.run_shell("--before", options.before)).error:
                raise ExploreError(f"--before: {before.error}")
            yield Run(options, behaviour, cluster, launcher, cancelled, holds_back=holds_back)


def _without_records(seed: Seed) -> dict[str, Any]:
    topics = [
        {"name": name, "config": config}
        | {key: count for key, count in (("partitions", partitions), ("replication_factor", factor)) if count > 0}
        for name, partitions, factor, config in seed.topics
    ]
    schemas = [
        {"subject": subject, "type": body["schemaType"], "schema": body["schema"], "references": body["references"]}
        for subject, body in seed.schemas
    ]
    return {"topics": topics, "schemas": schemas}


def clean_up_after(cluster: Cluster, groups: Iterable[str]) -> None:
    """End the sessions and transactions of a dead application, instead of waiting for their timeouts."""
    _expel(cluster, groups)
    abort_transactions(cluster, transactional_ids(cluster))


def transactional_inits(cluster: Cluster) -> list[Request]:
    return [each for each in requests_of(cluster, "InitProducerId") if each.content.transactional_id]


def transactional_ids(cluster: Cluster) -> set[str]:
    return {each.content.transactional_id for each in transactional_inits(cluster)}


def abort_transactions(cluster: Cluster, ids: Iterable[str]) -> None:
    for transactional_id in sorted(ids):
        with contextlib.suppress(ControlError):  # it has no open transaction
            cluster.end_transaction(transactional_id, commit=False)


def _expel(cluster: Cluster, groups: Iterable[str]) -> None:
    for group in sorted(groups):
        with contextlib.suppress(ControlError):  # the group has no members
            cluster.expel(group)


def positions_of(cluster: Cluster, groups: Iterable[str]) -> list[PartitionOffset]:
    rows = []
    for group in sorted(groups):
        with contextlib.suppress(ControlError):  # the group does not exist yet
            rows += cluster.offsets(group)["partitions"]
    return rows


class Run:
    """The application on a cluster, and what the cluster shows of it.

    The seed's records are written in two parts. With `holds_back`, the `later` part is written after the fault, and so
    shows whether the application still works. `behaviour` is None in the very first run.
    """

    def __init__(
        self,
        options: Options,
        behaviour: Behaviour | None,
        cluster: Cluster,
        launcher: instances.Launcher,
        cancelled: threading.Event,
        *,
        holds_back: bool,
    ) -> None:
        self.options, self.behaviour, self.cluster, self.launcher = options, behaviour, cluster, launcher
        self._cancelled = cancelled
        self.first: dict[str, Sequence[Any]] = {}
        self.later: dict[str, Sequence[Any]] = {}
        for topic, records in options.seed.records.items():
            is_split = holds_back and behaviour is not None and topic in behaviour.inputs
            count = len(records) - (min(max(len(records) // _HELD_BACK_SHARE, 1), len(records) - 1) if is_split else 0)
            self.first[topic], self.later[topic] = records[:count], records[count:]
        self.produce_arguments: dict[str, dict[str, Any]] = {}
        """Further arguments of `produce` for the seed's records, by topic."""
        self.last_partitions: dict[str, int] = {}
        """The partition of the seed record that was written last, by topic."""
        self.application: CommandLaunch | None = None
        self.crashes: list[CommandLaunch] = []
        """The application's processes that have exited by themselves."""
        self.output: Output = {}
        self.positions: list[PartitionOffset] = []
        self.groups: set[str] = set()
        """The groups that the running process has used."""
        self.has_connected = self.has_fetched = False
        self._started_ms = 0
        self._started_s = self._changed_s = self._progressed_s = real_time.monotonic()
        self._state: object = None
        self._progress = self._crashes_at_progress = 0
        self.progress: Callable[[Output], int] = lambda output: sum(map(len, output.values()))
        """Measures how much of its work the application has done, apart from its commits."""

    # -- the input --

    def write_first(self) -> None:
        self._write(self.first)

    def write_later(self, share: float = 1) -> None:
        """Write the records that were held back, or this share of them."""
        counts = {topic: math.ceil(share * len(records)) for topic, records in self.later.items()}
        self._write({topic: records[: counts[topic]] for topic, records in self.later.items()})
        self.later = {topic: records[counts[topic] :] for topic, records in self.later.items()}

    def _write(self, part: dict[str, Sequence[Any]]) -> None:
        """Write the records of `part`, and remove them from it."""
        for topic in [topic for topic, records in part.items() if records]:
            try:
                written = self.cluster.produce(topic, records=part.pop(topic), **self.produce_arguments.get(topic, {}))
            except ControlError as error:
                raise ExploreError(f"cannot write the seed: {error}") from None
            self.last_partitions[topic] = written["records"][-1]["partition"]
            self._changed_s = self._progressed_s = real_time.monotonic()

    def begin(self) -> None:
        """Write the first records and start the application, in the order in which it will read them."""
        if self.behaviour is not None and self.behaviour.starts_at_latest:
            inputs = self.behaviour.inputs
            self._write({topic: self.first.pop(topic) for topic in list(self.first) if topic not in inputs})
            self.start()
            self.until(self._reads_all_inputs)
            self.write_first()
        else:
            self.write_first()
            self.start()

    def has_received(self, since_ms: int) -> bool:
        """Return whether a fetch has returned records to the application since this time."""
        fetches = requests_of(self.cluster, FETCHES, since=self._started_ms)
        return any((each.response_time or 0) >= since_ms and each.delivered for each in fetches)

    def _reads_all_inputs(self) -> bool:
        assert self.behaviour is not None
        if self.behaviour.is_share_member:  # the first fetch sets the group's start offsets
            answered = [
                each for each in requests_of(self.cluster, "ShareFetch") if each.has_response and not each.errors
            ]
            return {topic for each in answered for topic in each.topics}.issuperset(self.behaviour.inputs)
        counts = {topic.name: topic.partitions for topic in self.options.seed.topics}
        fetched = first_fetch_offsets(requests_of(self.cluster, "Fetch", since=self._started_ms))
        return all(
            (topic, index) in fetched for topic in self.behaviour.inputs for index in range(max(counts[topic], 1))
        )

    # -- the application's process --

    def start(self) -> None:
        self.cluster.note("klamm starts the application")
        self._started_ms, self._started_s = real_time.time_ns() // 1_000_000, real_time.monotonic()
        self.has_connected = self.has_fetched = False
        self.groups = set()
        self.application = self.launcher.start(self.options.command)

    def terminate(self) -> None:
        """Send SIGTERM to the application, without waiting."""
        if self.application is not None and not self.application.ended.is_set() and not self.application.is_stopping:
            add_event(self.cluster, Event.SIGNALLED, "klamm sends SIGTERM to the application")
            instances.terminate(self.application)

    def stop(self) -> bool:
        """Stop the application like `await_end`, and return whether SIGTERM was enough."""
        self.terminate()
        has_exited = self.application is None or self.await_end(self.application)
        self._clean_up()
        return has_exited

    def await_end(self, launch: CommandLaunch) -> bool:
        """Wait for a process that has got SIGTERM, and kill it if it does not exit. Returns whether it has exited."""
        is_futile = self.behaviour is not None and self.behaviour.ignores_sigterm
        has_exited = self.launcher.wait(launch, self.options.quiet_s if is_futile else instances.STOP_S)
        instances.kill(launch)
        return has_exited

    def kill(self) -> None:
        assert self.application is not None
        instances.kill(self.application)
        add_event(self.cluster, Event.SIGNALLED, "klamm kills the application")
        self._clean_up()

    def expel(self) -> None:
        self._find_groups()
        _expel(self.cluster, self.groups)

    def _clean_up(self) -> None:
        self._find_groups()
        clean_up_after(self.cluster, self.groups)

    @property
    def has_finished(self) -> bool:
        """Whether an application that is meant to exit by itself has done so."""
        launch, may_finish = self.application, self.behaviour is None or self.behaviour.is_batch
        return (
            may_finish
            and launch is not None
            and launch.ended.is_set()
            and launch.result == 0
            and not launch.is_stopping
        )

    @property
    def is_crash_looping(self) -> bool:
        return len(self.crashes) - self._crashes_at_progress >= CRASHES_MAX

    def _restart_if_exited(self) -> None:
        launch = self.application
        if launch is not None and launch.ended.is_set() and not launch.is_stopping and not self.has_finished:
            launch.is_stopping = True
            self.crashes.append(launch)
            add_event(self.cluster, Event.EXITED, f"the application has exited with {status_text(launch.result)}")
            self._clean_up()
            self.look()
            if not self.is_crash_looping:
                self.start()

    # -- watching --

    def until(self, condition: Callable[[], object], timeout_s: float | None = None) -> bool:
        """Watch the application until `condition` holds, and return whether it does.

        The wait also ends after `timeout_s`, and if the application has finished or makes no more progress.
        """
        began_s = self._progressed_s = real_time.monotonic()
        while True:
            self._restart_if_exited()
            has_finished = self.has_finished
            self.look()
            if condition():
                return True
            if has_finished or self.is_stuck or (timeout_s is not None and real_time.monotonic() - began_s > timeout_s):
                return False
            if self._cancelled.wait(_POLL_S):
                raise Cancelled

    def look(self) -> None:
        """Update what is known about the application's output and its positions."""
        cluster, now_s = self.cluster, real_time.monotonic()
        if not self.has_connected and requests_of(cluster, "Metadata|ApiVersions", since=self._started_ms):
            self.has_connected, self._changed_s, self._progressed_s = True, now_s, now_s
        if not self.has_fetched and requests_of(cluster, FETCHES, since=self._started_ms):
            self.has_fetched, self._changed_s = True, now_s
        if not self.has_fetched or not self.groups:
            self._find_groups()
        # The positions come first: an application writes before it commits, so this output is at least as new.
        self.positions = positions_of(cluster, self.groups)
        ignored = {*self.options.seed.records, *(self.behaviour.internal if self.behaviour else ())}
        ignored -= {*self.behaviour.written} - {*self.behaviour.internal} if self.behaviour else set()
        ignored.update(self.options.ignored)
        self.output = {topic: self._records_of(topic) for topic in cluster.topics() if topic not in ignored}
        committed = sum(row["offset"] or 0 for row in self.positions)
        if (state := (committed, sum(map(len, self.output.values())))) != self._state:
            self._state, self._changed_s = state, now_s
        if (progress := committed + self.progress(self.output)) > self._progress:
            self._progress, self._progressed_s, self._crashes_at_progress = progress, now_s, len(self.crashes)

    def _find_groups(self) -> None:
        self.groups |= {
            name for each in requests_of(self.cluster, GROUP_APIS, since=self._started_ms) for name in each.groups
        }

    def _records_of(self, topic: str) -> Sequence[Any]:
        with contextlib.suppress(ControlError):  # the application has deleted the topic, or a timeout
            return self.cluster.records(topic, decode="json")
        return self.output.get(topic, [])

    @property
    def quiet_s(self) -> float:
        """How long the output and the committed offsets have not changed."""
        return real_time.monotonic() - self._changed_s if self.has_connected else 0

    @property
    def is_stuck(self) -> bool:
        """Whether the application keeps crashing, or has made no progress for a long time."""
        if not self.has_connected and not self.is_crash_looping:
            return real_time.monotonic() - self._started_s > self.options.start_timeout_s
        pause_s = self.behaviour.pause_s + self.behaviour.commit_delay_s if self.behaviour else 0
        return self.is_crash_looping or real_time.monotonic() - self._progressed_s > max(
            self.options.patience_s, 2.5 * pause_s, 2 * self.options.quiet_s
        )

    def unread(self, topics: Sequence[str]) -> list[PartitionOffset] | None:
        """Return the partitions of `topics` that the application has neither committed nor skipped to the end.

        Returns None while the application's positions are unknown.
        """
        rows = [row for row in self.positions if row["topic"] in topics]
        if {*topics} - {row["topic"] for row in rows}:
            return None
        allowed = self.behaviour.resting_lag if self.behaviour else 0
        if rows := [row for row in rows if row["lag"] > (0 if row["offset"] is None else allowed)]:
            starts: Mapping[Any, int] = first_fetch_offsets(requests_of(self.cluster, "Fetch", since=self._started_ms))
            rows = [row for row in rows if starts.get((row["topic"], row["partition"]), -1) < row["end"]]
        return rows
