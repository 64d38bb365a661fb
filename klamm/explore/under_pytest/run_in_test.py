"""A run whose input and application come from a test. The search calls it on its own thread, while the test runs."""

from __future__ import annotations

import contextlib
import threading
import traceback
from collections.abc import Callable, Iterator, Sequence
from typing import TYPE_CHECKING, Any, Final

from klamm.control.tracking.timeline import Event
from klamm.explore.history import add_event
from klamm.explore.names import topics_in_order
from klamm.explore.options import APPLICATION, Options
from klamm.explore.run import Run, exit_of
from klamm.explore.under_pytest.observing import input_count, observe_test
from klamm.testing import ClusterError
from klamm.testing.applications.launches import CommandLaunch, Launch, ThreadLaunch

if TYPE_CHECKING:
    from klamm.control.requests.decoding import Request
    from klamm.explore.behaviour import Behaviour
    from klamm.explore.under_pytest.first_run import Follower, Script
    from klamm.testing import Application

_FIELDS: Final = ("key", "headers", "partition", "timestamp", "key_schema", "value_schema")
"""The arguments of `produce` that apply to each of its records."""


class RunInTest(Run):
    """One repetition of the test that `test` follows. `behaviour` is None in the clean runs."""

    def __init__(self, options: Options, behaviour: Behaviour | None, script: Script, test: Follower) -> None:
        assert test.cluster is not None
        super().__init__(options, behaviour, test.cluster, threading.Event())
        self._script, self._test = script, test
        self._seen = behaviour
        """What the application is known to do. In a clean run, that is what it has done so far."""
        self._lock = threading.RLock()  # the test and a crashed application call from their own threads
        self._insertions: dict[str, Callable[[], object]] = {}
        self.has_begun, self.is_available = threading.Event(), threading.Event()
        """Whether the test function may begin, and whether there is no outage."""
        self.is_available.set()
        self.is_test_waiting = False
        """Whether the test has done its part, and waits for the search."""
        self.stopped_by_test: set[Application] = set()
        self.own_inputs: set[str] = set()
        """The topics that the test function has written in a way that klamm can replace."""
        # The test's own rule may be what holds the application up, and an application that klamm does not supervise may
        # have ended long ago.
        self.can_tell_stuck = not script.has_own_faults and script.starts > 0

    # -- the input --

    def begin(self) -> None:
        self.has_begun.set()

    def write_later(self, share: float = 1) -> None:
        """Do nothing, because the test writes all input."""

    def insert(self, topic: str, write: Callable[[], object]) -> bool:
        """Call `write` just before the test writes to the topic, or at once if its fixtures have done that already."""
        if self._is_input_complete():
            self.ends_with_odd_record = True
            write()
            self.begin()
            return True
        self._insertions[topic] = write
        rule = self.rules.add("hold", api="Produce", topic=topic, side="request", name="hold the test's own write")
        self.begin()

        def has_inserted() -> bool:
            if topic in self._insertions and (rule.is_hit or self._is_input_complete()):
                self.ends_with_odd_record = not rule.is_hit
                self._insertions.pop(topic)()
            return topic not in self._insertions

        result = self.until(has_inserted)
        rule.clear()
        return result

    def before_produce(self, arguments: dict[str, Any]) -> None:
        """Handle the test's call of `produce`. If a fault writes the records instead, remove them from `arguments`."""
        with self._lock:
            self._learn_names(arguments["topic"])
            topic = self.names.stable(arguments["topic"])
            if topic in self._insertions:
                self._insertions.pop(topic)()
            if arguments.get("transaction") or arguments.get("gap") or not arguments.get("serialize", True):
                return
            self.own_inputs.add(topic)
            if topic in self.writers and (records := _records_of(arguments)):
                self.writers[topic](records)
                arguments.update(value=None, values=None, records=[])

    def _learn_names(self, *new: str) -> None:
        if self.behaviour is not None and self.behaviour.naming.changing:
            self.names.add([*topics_in_order(self.cluster), *new])

    def _is_input_complete(self) -> bool:
        with self._lock:
            self._learn_names()
            inputs = (self.behaviour or observe_test(self.cluster)).inputs
            return input_count(self.cluster, map(self.actual, inputs)) >= self._script.input_count

    @property
    def has_test_done_its_part(self) -> bool:
        """Whether the test has written all input, and will not start an application again."""
        return self._test.starts >= self._script.starts and self._is_input_complete()

    @property
    def has_input(self) -> bool:
        return self.is_test_waiting if self.behaviour is None else self.has_test_done_its_part

    # -- the applications --

    @property
    def _applications(self) -> list[Application]:
        """The applications that klamm stops and starts. If it can restart some, it leaves the others running."""
        every = [each for each in self._test.applications if each._launch.can_wait()]
        wanted = [each for each in every if each not in self.stopped_by_test] or every[-1:]
        return [each for each in wanted if _is_restartable(each)] or wanted

    @property
    def launches(self) -> list[Launch]:
        return [each._launch for each in self._applications]

    @property
    def can_restart(self) -> bool:
        return bool(self._test.applications) and all(map(_is_restartable, self._test.applications))

    def start(self) -> None:
        for application in filter(_is_restartable, self._applications):
            with application._restarting:
                if not application.is_running:
                    self.note_start()
                    application._start()

    def note_start(self) -> None:
        with self._lock:
            self._note_start(self.groups if len(self._applications) > 1 else ())

    def terminate(self) -> None:
        for application in self._applications:
            if application.is_running and not application._is_command:
                application._request_stop()
        super().terminate()

    def restarts(self, crashed: Launch) -> bool:
        """Note a crash, and return whether the application is to be started again."""
        self._may_restart.wait()
        if crashed.is_stopping:  # the test has stopped it meanwhile
            return False
        with self._lock:
            self.exits.append(exit_of(APPLICATION, crashed))
            if crashed.error is not None and not isinstance(crashed, CommandLaunch):
                traceback.clear_frames(crashed.error.__traceback__)  # release the function's clients
                # Unlike a process, it may still have left a consumer behind that keeps its partitions.
                self.can_tell_stuck = False
            with contextlib.suppress(ClusterError):
                add_event(self.cluster, Event.EXITED, f"the application has exited with {self.exits[-1].how}")
                self.clean_up()
                self.look()
            if self.behaviour is None or self.is_crash_looping:
                return False
            self.note_start()
            return True

    @property
    def has_finished(self) -> bool:
        if self.is_crash_looping:
            return False
        if not (launches := self.launches):  # it may be a thread of the test's own, which is still running
            return self.is_test_waiting and self.quiet_s >= (self._seen or self.observe()).quiet_s(self.options)
        if any(each.is_running for each in self._test.applications):
            return False
        return self.is_test_waiting or (self.has_input and not any(each.is_stopping for each in launches))

    @contextlib.contextmanager
    def outage(self) -> Iterator[None]:
        self.is_available.clear()
        try:
            with super().outage():
                yield
        finally:
            self.is_available.set()

    # -- watching --

    @contextlib.contextmanager
    def _watching(self) -> Iterator[None]:
        with self._lock, contextlib.suppress(ClusterError):  # the test has stopped a node, or is resetting the cluster
            if self.behaviour is None and self.is_test_waiting:
                self._seen = self.observe()
                self.groups.update(self._seen.groups)
            yield

    def _is_output(self, topic: str) -> bool:
        """A topic that the clean runs lack counts too, because it may have dead letters."""
        if self._seen is None or topic in (*self._seen.internal, *self.options.ignored):
            return False
        naming = self.behaviour and self.behaviour.naming
        return topic in self._seen.written or bool(naming and topic not in (*naming.fixed, *naming.changing))

    def _reads_input(self, request: Request) -> bool:
        read = (*self._seen.inputs, *self._seen.committed) if self._seen else ()
        return any(self.names.stable(topic) in read for topic in request.topics)

    def _own_groups(self, request: Request) -> Sequence[str]:
        return request.groups if self._reads_input(request) else ()

    def fetches(self) -> list[Request]:
        """Leave out the fetches of the test's own consumers."""
        fetches = super().fetches()
        connections = {each.connection for each in fetches if self._seen is None or self._reads_input(each)}
        return [each for each in fetches if each.connection in connections]

    def observe(self) -> Behaviour:
        has_ended = all(each.ended.is_set() and not each.is_stopping for each in self.launches)
        return observe_test(self.cluster, is_batch=has_ended and bool(self.launches), ignored=self.options.ignored)


def _is_restartable(application: Application) -> bool:
    """A task needs the test's event loop, and a `stop` function may have set a flag that stays set."""
    is_plain_function = isinstance(application._launch, ThreadLaunch) and application._ask_to_stop is None
    return application._is_command or is_plain_function


def _records_of(arguments: dict[str, Any]) -> list[dict[str, Any]]:
    """Return the records of a call of `produce`."""
    records, values = arguments.get("records"), arguments.get("values")
    if records is None:
        records = [{"value": each} for each in ([arguments.get("value")] if values is None else values)]
    defaults = {name: arguments[name] for name in _FIELDS if arguments.get(name) is not None}
    return [defaults | dict(each) for each in records]
