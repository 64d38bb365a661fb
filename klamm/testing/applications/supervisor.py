"""Starts a cluster's applications, and ends the test's waits when one of them crashes."""

from __future__ import annotations

import contextlib
import inspect
import os
import threading
from collections.abc import Callable, Mapping, Sequence
from functools import partial
from typing import Any, Final, TypeVar

from klamm.control.errors import TIMED_OUT, ApplicationError, ClusterError, ControlError
from klamm.proxy.secrets import without_secrets
from klamm.system import real_time
from klamm.system.command_lines import join_command, split_command
from klamm.testing import fake_files
from klamm.testing.applications.application import Application
from klamm.testing.applications.launches import CommandLaunch, Launch, OnEnd, TaskLaunch, ThreadLaunch
from klamm.testing.threads import Cancellation, on_cancel, patched_by_greenlets

R = TypeVar("R")

_ADDRESS_VARIABLES: Final = ("KAFKA_BOOTSTRAP_SERVERS", "SPRING_KAFKA_BOOTSTRAP_SERVERS", "KLAMM_BOOTSTRAP_SERVER")
"""Quarkus reads the first variable too."""
_REGISTRY_VARIABLES: Final = ("SCHEMA_REGISTRY_URL", "SPRING_KAFKA_PROPERTIES_SCHEMA_REGISTRY_URL")
_PLACEHOLDER: Final = "{bootstrap_servers}"
_NAME_MAX: Final = 100


def cluster_variables(bootstrap_servers: str, registry_url: str | None) -> dict[str, str]:
    """Return the environment variables that tell a command where the cluster is."""
    variables = dict.fromkeys(_ADDRESS_VARIABLES, bootstrap_servers)
    return variables | (dict.fromkeys(_REGISTRY_VARIABLES, registry_url) if registry_url else {})


def command_words(command: object) -> list[object]:
    """Return the words of a command that is a list, a path or a string. No shell is involved. Raises TypeError."""
    if inspect.iscoroutine(command):
        command.close()
        raise TypeError("run needs the async function and its arguments, as in run(main, config), not a coroutine")
    words = [command] if isinstance(command, os.PathLike) else command
    if isinstance(command, str):
        words = split_command(command)
    if not isinstance(words, list | tuple) or not words:
        raise TypeError(f"run needs a function, or a command as a list of words, not {command!r:.80}")
    return list(words)


def _text(word: object) -> str:
    return os.fsdecode(word) if isinstance(word, bytes | os.PathLike) else str(word)


class Supervisor:
    """The applications of one cluster. `control` runs one of that cluster's controls by its name."""

    def __init__(self, control: Callable[..., Any], *, has_group_events: bool) -> None:
        self._has_group_events = has_group_events
        self._last_stop_ms = 0
        self._control = control
        self._lock = threading.Lock()
        self._applications: list[Application] = []
        self._waits: dict[Cancellation, Application | None] = {}
        """The running waits, each with the application whose crash has ended it."""

    def run_function(
        self, function: Callable[..., object], arguments: Sequence[object], stop: Callable[[], object] | None
    ) -> Application:
        named = function.func if isinstance(function, partial) else function
        name = getattr(named, "__qualname__", type(named).__name__).rpartition("<locals>.")[2]
        bound = partial(function, *arguments)
        if inspect.isgeneratorfunction(function) or inspect.isasyncgenfunction(function):
            raise TypeError(f"{name} is a generator function, so calling it would run none of its code")
        if inspect.iscoroutinefunction(stop) and not inspect.iscoroutinefunction(function):
            raise TypeError(f"stop can be an async function only if the application is one, but {name} is not")

        def launch(on_end: OnEnd) -> Launch:
            if inspect.iscoroutinefunction(function):
                return TaskLaunch(bound(), on_end)  # type: ignore[arg-type]
            if "threading" in (patched := patched_by_greenlets()) or "thread" in patched:
                from klamm.testing.applications.greenlets import launch_function

                return launch_function(bound, on_end)
            return ThreadLaunch(bound, on_end)

        return Application(f"the application {name}", launch, stop, self)

    def run_command(
        self,
        command: Sequence[object],
        variables: Mapping[str, object],
        directory: str | None,
        addresses: Callable[[], tuple[str, str | None]],
    ) -> Application:
        """Start a command. `addresses` returns the current bootstrap servers and registry URL, for each start."""
        inherited = {"PYTHONUNBUFFERED": "1", **os.environ}
        texts, given = [_text(word) for word in command], {name: _text(each) for name, each in variables.items()}

        def launch(on_end: OnEnd) -> Launch:
            servers, registry_url = addresses()
            words = [text.replace(_PLACEHOLDER, servers) for text in texts]
            own = {name: text.replace(_PLACEHOLDER, servers) for name, text in given.items()}
            environment = inherited | cluster_variables(servers, registry_url) | own
            try:
                with fake_files.paused():
                    return CommandLaunch(words, environment, directory, on_end)
            except OSError as error:
                raise ApplicationError(f"cannot run {words[0]}: {error}") from None

        first_servers, _ = addresses()
        program, *arguments = (text.replace(_PLACEHOLDER, first_servers) for text in texts)
        whole = join_command([os.path.basename(program), *without_secrets(arguments)])
        shown = whole.partition("\n")[0][:_NAME_MAX]
        if shown != whole:
            shown += "..."
        return Application(f"the application `{shown}`", launch, None, self)

    def started(self, application: Application) -> None:
        with self._lock:  # finished applications are dropped, or a shared cluster would keep the output of all tests
            others = [each for each in self._applications if each is not application and not each._is_finished]
            self._applications = [*others, application]

    def note(self, text: str, *, is_cause: bool = False, output: str = "", has_ended: bool = False) -> None:
        text = text.encode(errors="replace").decode()
        with contextlib.suppress(ClusterError):  # the cluster has stopped
            self._control("note", text=text, is_cause=is_cause, output=output or None, has_ended=has_ended)

    def dismissed(self, name: str) -> None:
        with contextlib.suppress(ClusterError):  # the cluster has stopped
            self._control("note", text=f"the test stops {name}".encode(errors="replace").decode(), is_recorded=False)

    def stopped(self) -> None:
        self._last_stop_ms = real_time.time_ns() // 1_000_000

    def group_left_unasked(self, since_ms: int, timeout_s: float) -> str:
        events = []
        if self._has_group_events:
            with contextlib.suppress(ClusterError):  # the cluster has stopped
                events = self._control("events", unasked_since=max(since_ms, self._last_stop_ms), timeout=timeout_s)
        return events[0]["group"] if events else ""

    def crashed(self, application: Application) -> None:
        for wait in list(self._waits):
            self._waits[wait] = application
            wait.cancel()

    def guard(self, wait: Callable[[], R]) -> R:
        """Call `wait`, and return its result. If an application has crashed, or crashes meanwhile, raise its error."""
        __tracebackhide__ = True
        cancellation = Cancellation()
        on_cancel(cancellation.cancel)
        self._waits[cancellation] = None
        try:
            self.raise_crash()
            try:
                return cancellation.run(wait)
            except ClusterError as error:
                if (crashed := self._waits[cancellation]) is None:
                    if isinstance(error, ControlError) and error.status == TIMED_OUT:
                        for application in self._applications:
                            application.explain_timeout(error)
                    raise
        finally:
            self._waits.pop(cancellation)
        crashed.raise_crash()
        raise ApplicationError(f"the wait has ended because of a crash: {crashed!r}")  # another wait has the error

    def raise_crash(self) -> None:
        __tracebackhide__ = True
        for application in self._applications:
            application.raise_crash()

    def close(self) -> None:
        """Stop all applications, latest first. Raises an error of one of them."""
        __tracebackhide__ = True
        with contextlib.ExitStack() as stops:
            for application in self._applications:
                stops.callback(application.close)
