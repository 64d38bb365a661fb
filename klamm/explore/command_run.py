"""A run of `klamm explore`, on its own cluster. It restarts a service that exits, as an orchestrator would."""

from __future__ import annotations

import contextlib
import math
import os
import shutil
import socket
import tempfile
import threading
from collections.abc import Callable, Collection, Iterator, Mapping, Sequence
from pathlib import Path
from typing import TYPE_CHECKING, Any, Final

from klamm.control.tracking.timeline import Event
from klamm.explore import instances
from klamm.explore.behaviour import Behaviour, observe
from klamm.explore.history import add_event, requests_of
from klamm.explore.items import Attempt, Sender, item_numbers
from klamm.explore.options import APPLICATION, ExploreError, Options
from klamm.explore.outputs import Doubts
from klamm.explore.relay import Relay
from klamm.explore.rows import records_of_rows
from klamm.explore.run import STARTUP_FACTOR, Run, exit_of
from klamm.system import real_time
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
_HELD_BACK_SHARE: Final = 3
"""One in this many input records is held back until after the fault."""
_PROCESS_GONE_S: Final = 3.0
"""How long a process below a shell must be gone. A script is without one for a moment between two commands."""


class Service(NamedTuple):
    """What the first clean run has shown of one service.

    - `owned` has its groups and transactional ids.
    - `finishes` says whether it has exited by itself with status 0.
    - `process_count` is the number of its child processes if its command is a shell, and otherwise 0.
    - `startup_s` is the time until its first request, if there are several services.
    """

    owned: Collection[str] = ()
    finishes: bool = False
    process_count: int = 0
    startup_s: float = 0


class Setup(NamedTuple):
    """How to make a run. `behaviour` is None in the very first one, and `services` is empty."""

    options: Options
    behaviour: Behaviour | None = None
    services: Mapping[str, Service] = {}
    holds_back: bool = False
    moves_java_files: bool = False
    """Whether Java's temporary directory is the state directory. Kafka Streams keeps its state there by default."""


@contextlib.contextmanager
def new_run(
    setup: Setup, cancelled: threading.Event, *, brokers: int = 1, settings: Mapping[str, str] = {}
) -> Iterator[CommandRun]:
    """Start a cluster with the seed's topics and schemas, and run the `--before` command. Raises ExploreError."""
    options = setup.options
    arguments: dict[str, Any] = {"port": options.port, "registry": options.registry, "engine": options.engine}
    arguments |= {"config": {**settings, **options.settings}, "seed": _without_records(options.seed)}
    slow_s = max(_SLOW_STEP_S, options.start_timeout_s)
    with contextlib.ExitStack() as stack:
        cluster = stack.enter_context(Cluster(brokers=brokers, start_timeout=slow_s, **arguments))
        directory = stack.enter_context(tempfile.TemporaryDirectory("", "klamm-explore-", ignore_cleanup_errors=True))
        relays = {
            name: stack.enter_context(contextlib.closing(Relay(*to))) for name, to in options.dependencies.items()
        }
        registry_url = None if options.registry is False else cluster.registry_url
        launcher = instances.Launcher(options, cluster_variables(_address_of(cluster), registry_url), cancelled, slow_s)
        stack.callback(launcher.close)
        run = CommandRun(setup, cluster, cancelled, launcher, Path(directory), relays)
        stack.callback(run.sender.close)
        if options.before and (before := run.run_shell("--before", options.before)).error:
            raise ExploreError(f"--before: {before.error}")
        if setup.behaviour is None:
            _check_dependencies(options)
        yield run


def _address_of(cluster: Cluster) -> str:
    """Return one broker's address. The clean runs have one broker, so the application may not understand a list."""
    return cluster.bootstrap_servers.partition(",")[0]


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


def _check_dependencies(options: Options) -> None:
    for name, address in options.dependencies.items():
        try:
            socket.create_connection(address, options.patience_s).close()
        except OSError as error:
            raise ExploreError(
                f"--dependency {name}: cannot connect to {address_text(*address)}: {error.strerror or error}. "
                "klamm does not start a dependency, so start it first"
            ) from None


def _free_port() -> int:
    with socket.create_server(("127.0.0.1", 0)) as listener:
        return int(listener.getsockname()[1])


def _split(records: Sequence[Any], *, holds_back: bool) -> tuple[Sequence[Any], Sequence[Any]]:
    held = min(max(len(records) // _HELD_BACK_SHARE, 1), len(records) - 1) if holds_back else 0
    return records[: len(records) - held], records[len(records) - held :]


class CommandRun(Run):
    """The user's commands on a cluster. The input is in two parts, `first` and `later`."""

    def __init__(
        self,
        setup: Setup,
        cluster: Cluster,
        cancelled: threading.Event,
        launcher: instances.Launcher,
        directory: Path,
        relays: Mapping[str, Relay],
    ) -> None:
        super().__init__(setup.options, setup.behaviour, cluster, cancelled)
        self.setup, self.holds_back, self.relays = setup, setup.holds_back, relays
        self._launcher, self._directory = launcher, directory
        self.first: dict[str, Sequence[Any]] = {}
        self.later: dict[str, Sequence[Any]] = {}
        for topic, records in self.options.seed.records.items():
            is_split = self.holds_back and self.behaviour is not None and topic in self.behaviour.inputs
            self.first[topic], self.later[topic] = _split(records, holds_back=is_split)
        self.items = item_numbers(self.options)
        self.first_items, self.later_items = _split(self.items, holds_back=self.holds_back and bool(self.items))
        self.sender = Sender(lambda item: self.run_shell("--input", self.options.input or "", item=item))
        self._ports = {(name, instance): _free_port() for name in self.options.services for instance in (1, 2)}
        self._launches: dict[str, CommandLaunch] = {}
        self._complete_s: dict[str, float] = {}
        """When a service last had all its processes."""
        (directory / "run").mkdir()

    # -- the input --

    def begin(self) -> None:
        if self.behaviour is not None and self.behaviour.starts_at_latest:
            self._commit_start_offsets()
            self._write(
                {topic: self.first.pop(topic) for topic in list(self.first) if topic not in self.behaviour.inputs}
            )
            self.start()
            self.until(self._reads_all_inputs)
            self.write_first()
        else:
            self.begin_with_backlog()

    def begin_with_backlog(self) -> None:
        self.write_first()
        self.start()

    def _commit_start_offsets(self) -> None:
        """Give the groups offsets, as if they had run before.

        Otherwise each restart before the first commit would skip records, and hide all other findings behind this one.
        `offset-out-of-range` reports it once.
        """
        assert self.behaviour is not None
        for group, topics in self.behaviour.groups.items() if not self.behaviour.is_share_member else ():
            for topic in topics if self.behaviour.has_fixed_groups else ():
                with contextlib.suppress(ControlError):  # the application creates the topic later
                    self.cluster.seek(group, topic, to="earliest")

    def write_first(self) -> None:
        self._write(self.first)
        self.sender.add([*self.first_items])
        self.first_items = ()

    def write_later(self, share: float = 1) -> None:
        counts = {topic: math.ceil(share * len(records)) for topic, records in self.later.items()}
        self._write({topic: records[: counts[topic]] for topic, records in self.later.items()})
        self.later = {topic: records[counts[topic] :] for topic, records in self.later.items()}
        count, self.sender.keeps_order = math.ceil(share * len(self.later_items)), False
        self.sender.add([*self.later_items[:count]])
        self.later_items = self.later_items[count:]

    def _write(self, part: dict[str, Sequence[Any]]) -> None:
        """Write the records of `part`, and remove them from it."""
        for topic in [topic for topic, records in part.items() if records]:
            if topic in self.writers:
                self.writers[topic](part.pop(topic))
            else:
                self.produce(topic, records=part.pop(topic))

    def insert(self, topic: str, write: Callable[[], object]) -> bool:
        """Call `write` just before the topic's last record, which so shows whether the application gets past it."""
        assert self.behaviour is not None
        records = [*self.first[topic], *self.later[topic]]
        self.first[topic], self.later[topic] = records[:-1], records[-1:]
        if self.behaviour.starts_at_latest:
            self.begin()
        self.write_first()
        write()
        self.write_later()
        if not self._launches:
            self.start()
        return True

    def _reads_all_inputs(self) -> bool:
        assert self.behaviour is not None
        if self.behaviour.is_share_member:  # the first fetch sets the group's start offsets
            answered = [each for each in self.fetches() if each.has_response and not each.errors]
            return {topic for each in answered for topic in each.topics}.issuperset(self.behaviour.inputs)
        counts, fetched = {topic.name: topic.partitions for topic in self.options.seed.topics}, self.start_offsets()
        return all(
            (topic, index) in fetched for topic in self.behaviour.inputs for index in range(max(counts[topic], 1))
        )

    @property
    def has_input(self) -> bool:
        return not self.sender.pending

    @property
    def attempts(self) -> Sequence[Attempt]:
        return self.sender.attempts

    @property
    def hung_items(self) -> Sequence[str]:
        return self.sender.hung

    @property
    def refuses_input(self) -> bool:
        """Whether several items have failed. A single one may be a repeated item that the service rightly refuses."""
        return len(self.sender.pending) > 1

    def doubts(self) -> Doubts:
        if not self.items:
            return Doubts()
        first_write_ms = min((each.time for each in requests_of(self.cluster, "Produce")), default=math.inf)
        return self.sender.doubts(self.items, first_write_ms)

    # -- the commands --

    def places(self, service: str, instance: int = 1) -> dict[str, str]:
        """Return the values of a service's placeholders."""
        state = self._directory / "state" / f"{service}-{instance}"
        state.mkdir(parents=True, exist_ok=True)
        return {
            **{name: f"127.0.0.1:{relay.port}" for name, relay in self.relays.items()},
            **{f"{name}:port": str(relay.port) for name, relay in self.relays.items()},
            **{f"{name}:port": str(self._ports[name, 1]) for name in self.options.services if name != APPLICATION},
            "bootstrap_servers": _address_of(self.cluster),
            "run_dir": str(self._directory / "run"),
            "state_dir": str(state),
            "instance": str(instance),
            "port": str(self._ports[service, instance]),
        }

    def run_shell(self, option: str, line: str, *, to_file: Path | None = None, **own: str) -> CommandLaunch:
        """Run one of the user's shell commands, with the placeholders of the first service.

        It gets the real addresses of the dependencies, because all that passes a relay counts as the application's.
        """
        places = self.places(next(iter(self.options.services))) | own
        for name, (host, port) in self.options.dependencies.items():
            places |= {name: address_text(host, port), f"{name}:port": str(port)}
        return self._launcher.run_shell(option, line, places, to_file=to_file)

    def launch(self, service: str, instance: int = 1) -> CommandLaunch:
        places, variables = self.places(service, instance), {}
        if self.setup.moves_java_files:
            others = os.environ.get("JAVA_TOOL_OPTIONS", "")
            variables["JAVA_TOOL_OPTIONS"] = f'"-Djava.io.tmpdir={places["state_dir"]}" {others}'.strip()
        return self._launcher.start(self.options.services[service], places, **variables)

    @property
    def launches(self) -> list[CommandLaunch]:
        return [*self._launches.values()]

    def start(self) -> None:
        for service in self.options.services:
            self.start_service(service)

    def start_service(self, service: str) -> None:
        self.cluster.note(f"klamm starts {title_of(service)}")
        self._note_start(self._owned_by_others(service))
        self._complete_s.pop(service, None)
        self._launches[service] = self.launch(service)

    def _owned_by_others(self, service: str) -> set[str]:
        """Return the groups and transactional ids of the other services that are running."""
        others = [name for name, launch in self._launches.items() if name != service and not launch.ended.is_set()]
        if not self.setup.services:  # the first run starts one after another, and restarts none
            return self.groups
        return {each for name in others for each in self.setup.services[name].owned}

    @property
    def quiet_s(self) -> float:
        """A service that is still starting is silent too, while the others may long have connected."""
        behaviour = self.behaviour
        if behaviour is None or len(self.options.services) == 1:
            return super().quiet_s
        # A service without a group, such as the relay of an outbox, shows only by its writes that it has started.
        is_shown = self.has_written or not behaviour.written or all(each.owned for each in self.setup.services.values())
        if is_shown and len(self.groups) >= len(behaviour.groups):
            return super().quiet_s
        return max(min(super().quiet_s, self.running_s - STARTUP_FACTOR * behaviour.startup_s), 0)

    def _has_finished(self, service: str) -> bool:
        """Return whether a service that is meant to exit by itself has done so."""
        launch = self._launches[service]
        may_finish = not self.setup.services or self.setup.services[service].finishes
        return may_finish and launch.ended.is_set() and launch.result == 0 and not launch.is_stopping

    @property
    def has_finished(self) -> bool:
        return len(self._launches) == len(self.options.services) and all(map(self._has_finished, self._launches))

    @contextlib.contextmanager
    def _watching(self) -> Iterator[None]:
        lost = self._services_that_lack_a_process()
        for service, launch in self._launches.items() if self._may_restart.is_set() else ():
            if (
                not launch.is_stopping
                and (launch.ended.is_set() or service in lost)
                and not self._has_finished(service)
            ):
                self._restart(service, launch)
        yield

    def _restart(self, service: str, launch: CommandLaunch) -> None:
        has_exited = launch.ended.is_set()
        instances.kill(launch)
        ended = exit_of(service, launch)
        self.exits.append(ended if has_exited else ended._replace(how="an unknown status, below its shell"))
        add_event(self.cluster, Event.EXITED, f"{title_of(service)} has exited with {self.exits[-1].how}")
        self.clean_up(self._owned_by_others(service) if self.setup.services else ())
        self.look()
        if not self.is_crash_looping:
            self.start_service(service)

    def _services_that_lack_a_process(self) -> list[str]:
        """Return the services of which a part has exited, as `a` can in `sh -c 'a & b; wait'`."""
        now_s, lacking = real_time.monotonic(), []
        for service, launch in self._launches.items():
            # A shell notices by itself when its only child exits.
            if (count := self.setup.services.get(service, Service()).process_count) > 1:
                if launch.processes.shell_child_count() >= count:
                    self._complete_s[service] = now_s
                elif now_s - self._complete_s.get(service, now_s) > _PROCESS_GONE_S:
                    lacking.append(service)
        return lacking

    # -- the files and the output --

    @property
    def has_state(self) -> bool:
        """Whether the application has put a file into a state directory."""
        return any(files for _, _, files in os.walk(self._directory / "state"))

    def empty_state(self) -> None:
        shutil.rmtree(self._directory / "state")

    def read_outside_output(self) -> Sequence[DecodedRecord]:
        if self.options.output is None:
            return ()
        path = self._directory / "rows"
        if (command := self.run_shell("--output", self.options.output, to_file=path)).error:
            raise ExploreError(f"--output: {command.error}")
        return records_of_rows(path.read_text("utf-8", errors="replace"))

    def failed_check(self) -> CommandLaunch | None:
        if self.options.check is None:
            return None
        check = self.run_shell("--check", self.options.check, acknowledged=" ".join(self.sender.acknowledged))
        return check if check.error else None

    def _is_output(self, topic: str) -> bool:
        behaviour = self.behaviour
        if topic in self.options.ignored or (behaviour and topic in behaviour.internal):
            return False
        return topic not in self.options.seed.records or bool(behaviour and topic in behaviour.written)

    def observe(self) -> Behaviour:
        seeded = self.options.seed.records
        return observe(self.cluster, seeded, is_batch=self.has_finished, ignored=self.options.ignored)


def title_of(service: str) -> str:
    return "the application" if service == APPLICATION else f"the service {service}"
