"""A run of `klamm explore`, on its own cluster."""

from __future__ import annotations

import contextlib
import socket
import tempfile
import threading
from collections.abc import Callable, Iterator, Mapping, Sequence
from functools import partial
from pathlib import Path
from typing import TYPE_CHECKING, Final

from klamm.explore import instances
from klamm.explore.behaviour import NOT_YET_KNOWN, Behaviour, observe
from klamm.explore.command_feed import CommandFeed
from klamm.explore.command_processes import CommandProcesses, Service
from klamm.explore.history import now_ms
from klamm.explore.items import Sender
from klamm.explore.observer import STARTUP_FACTOR, Observer
from klamm.explore.options import ExploreError, Options
from klamm.explore.relay import Relay
from klamm.explore.rows import records_of_rows
from klamm.explore.run import Run
from klamm.explore.workspace import Workspace
from klamm.system.addresses import address_text
from klamm.testing import Cluster, ControlError
from klamm.testing.applications.supervisor import cluster_variables
from klamm.tuples import NamedTuple

if TYPE_CHECKING:
    from klamm.control.seed import Seed
    from klamm.schemas.record_json import DecodedRecord
    from klamm.testing.applications.launches import CommandLaunch

_SLOW_STEP_S: Final = 120.0
"""The time limit for the cluster's startup and for shell commands, unless `--start-timeout` is longer."""
_SHORT_FETCHES: Final = {"klamm.fetch.max.wait.ms": "500"}
"""This is the default of Java and librdkafka. KafkaJS waits 5 s and kafka-go 10 s, and each stop waits for that."""


class Setup(NamedTuple):
    """How to make a run. The defaults are those of the very first one."""

    options: Options
    behaviour: Behaviour = NOT_YET_KNOWN
    services: Mapping[str, Service] = {}
    part_count: int = 1
    """Into how many parts the input is divided (see `feed.py`)."""
    moves_java_files: bool = False
    """Whether Java's temporary directory is the state directory. Kafka Streams keeps its state there by default."""


@contextlib.contextmanager
def new_run(
    setup: Setup, cancelled: threading.Event, *, brokers: int = 1, settings: Mapping[str, str] = {}
) -> Iterator[CommandRun]:
    """Start a cluster with the seed's topics and schemas, and run the `--before` command. Raises ExploreError."""
    options = setup.options
    slow_s = max(_SLOW_STEP_S, options.start_timeout_s)
    cluster = Cluster(
        brokers=brokers,
        start_timeout=slow_s,
        port=options.port,
        registry=options.registry,
        engine=options.engine,
        config={**(_SHORT_FETCHES if options.engine == "klamm" else {}), **settings, **options.settings},
        seed=_without_records(options.seed),
    )
    with cluster, contextlib.ExitStack() as stack:
        directory = stack.enter_context(tempfile.TemporaryDirectory("", "klamm-explore-", ignore_cleanup_errors=True))
        relays = {}
        for name, (host, port) in options.dependencies.items():
            relays[name] = stack.enter_context(contextlib.closing(Relay(host, port)))
        # The clean runs have one broker, so the application may not understand a list of addresses.
        address = cluster.bootstrap_servers.partition(",")[0]
        registry_url = None if options.registry is False else cluster.registry_url
        launcher = instances.Launcher(options, cluster_variables(address, registry_url), cancelled, slow_s)
        stack.callback(launcher.close)
        workspace = Workspace(options, launcher, Path(directory), address, relays)
        run = CommandRun(setup, cluster, cancelled, workspace)
        stack.callback(run.feed.sender.close)
        if options.before and (error := workspace.run_shell("--before", options.before).error):
            raise ExploreError(f"--before: {error}")
        if not setup.behaviour.is_known:
            _check_dependencies(options)
        yield run


def _without_records(seed: Seed) -> dict[str, object]:
    topics = []
    for name, partitions, replication_factor, config in seed.topics:
        topic: dict[str, object] = {"name": name, "config": config}
        if partitions > 0:
            topic["partitions"] = partitions
        if replication_factor > 0:
            topic["replication_factor"] = replication_factor
        topics.append(topic)
    schemas: list[dict[str, object]] = []
    for subject, schema in seed.schemas:
        if isinstance(schema, dict):
            source = {"type": schema["schemaType"], "schema": schema["schema"], "references": schema["references"]}
        else:
            source = {"type": schema.kind, "file": schema.files[-1].path, "include": schema.folders}
        schemas.append({"subject": subject, **source})
    return {"topics": topics, "schemas": schemas, "groups": [group._asdict() for group in seed.groups]}


def _check_dependencies(options: Options) -> None:
    for name, address in options.dependencies.items():
        try:
            socket.create_connection(address, options.patience_s).close()
        except OSError as error:
            raise ExploreError(
                f"--dependency {name}: cannot connect to {address_text(*address)}: {error.strerror or error}. "
                "klamm does not start a dependency, so start it first"
            ) from None


class _CommandObserver(Observer):
    def __init__(self, cluster: Cluster, setup: Setup, sender: Sender) -> None:
        super().__init__(cluster, setup.options, setup.behaviour)
        self._services = setup.services
        self._sender = sender

    def _acknowledged_count(self) -> int:
        return len(self._sender.acknowledged)

    def _is_output(self, topic: str) -> bool:
        if topic in self.options.ignored or topic in self.behaviour.internal:
            return False
        return topic not in self.options.seed.records or topic in self.behaviour.written

    @property
    def quiet_s(self) -> float:
        """The quiet time, without the time in which one of several services may still be starting."""
        if len(self._services) <= 1 or self._have_all_services_started():
            return super().quiet_s
        since_startup_s = max(self.running_s - STARTUP_FACTOR * self.behaviour.startup_s, 0)
        return min(super().quiet_s, since_startup_s)

    def _have_all_services_started(self) -> bool:
        if len(self.groups) < len(self.behaviour.groups):
            return False
        if all(each.owned for each in self._services.values()):
            return True
        # A service without a group, such as the relay of an outbox, shows only by its writes that it has started.
        return self.has_written or not self.behaviour.written


class CommandRun(Run):
    """The user's commands on a cluster."""

    feed: CommandFeed
    processes: CommandProcesses

    def __init__(self, setup: Setup, cluster: Cluster, cancelled: threading.Event, workspace: Workspace) -> None:
        sender = Sender(workspace.send_item)
        observer = _CommandObserver(cluster, setup, sender)
        launch = partial(workspace.launch, moves_java_files=setup.moves_java_files)
        processes = CommandProcesses(observer, cancelled, launch, setup.services)
        super().__init__(observer, CommandFeed(observer, sender, setup.part_count), processes)
        self.setup = setup
        self.workspace = workspace
        self.relays = workspace.relays

    def begin(self) -> None:
        if not self.behaviour.starts_at_latest:
            self.begin_with_backlog()
            return
        self._commit_start_offsets()
        self.feed.write_first_records(skipped=self.behaviour.inputs)
        self.processes.start()
        self.until(self._reads_all_inputs)
        self.feed.write_first()

    def begin_with_backlog(self) -> None:
        self.feed.write_first()
        self.processes.start()

    def restart(self) -> None:
        self.feed.restarted_ms = now_ms()
        self.processes.start()
        if self.behaviour.starts_at_latest and self.feed.has_last_part:
            self.until(self._reads_all_inputs)
        self.feed.write_last()

    def _commit_start_offsets(self) -> None:
        """Give the groups offsets, as if they had run before.

        Otherwise each restart before the first commit would skip records, and hide all other findings behind this one.
        `offset-out-of-range` reports it once.
        """
        if self.behaviour.is_share_member or not self.behaviour.has_fixed_groups:
            return
        for group, topics in self.behaviour.groups.items():
            for topic in topics:
                with contextlib.suppress(ControlError):  # the application creates the topic later
                    self.cluster.seek(group, topic, to="earliest")

    def insert(self, topic: str, write: Callable[[], object]) -> bool:
        """Call `write` just before the topic's sample record, which shows whether the application gets past it."""
        self.feed.hold_back(topic, 1)
        if self.behaviour.starts_at_latest:
            self.begin()
        self.feed.write_first()
        write()
        self.feed.write_later()
        if not self.processes.launches:
            self.processes.start()
        return True

    def _reads_all_inputs(self) -> bool:
        if self.behaviour.is_share_member:  # the first fetch sets the group's start offsets
            answered = [each for each in self.observer.fetches() if each.has_response and not each.errors]
            return {topic for each in answered for topic in each.topics}.issuperset(self.behaviour.inputs)
        counts = {topic.name: max(topic.partitions, 1) for topic in self.options.seed.topics}
        fetched = self.observer.start_offsets()
        return all((topic, index) in fetched for topic in self.behaviour.inputs for index in range(counts[topic]))

    @property
    def has_finished(self) -> bool:
        return self.processes.have_finished

    @contextlib.contextmanager
    def _watching(self) -> Iterator[None]:
        self.processes.restart_exited()
        yield

    @property
    def has_files(self) -> bool:
        return self.workspace.has_state or self.workspace.has_durable_files

    def read_outside_output(self) -> Sequence[DecodedRecord]:
        return records_of_rows(self.workspace.read_rows())

    def failed_check(self) -> CommandLaunch | None:
        if self.options.check is None:
            return None
        acknowledged = " ".join(self.feed.sender.acknowledged)
        check = self.workspace.run_shell("--check", self.options.check, acknowledged=acknowledged)
        return check if check.error else None

    def observe(self) -> Behaviour:
        seeded = self.options.seed.records
        return observe(self.cluster, seeded, is_batch=self.has_finished, ignored=self.options.ignored)
