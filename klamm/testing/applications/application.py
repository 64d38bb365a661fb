"""`Application`: a test's handle for the application that `Cluster.run` has started."""

from __future__ import annotations

import threading
from collections.abc import Callable
from functools import partial
from types import TracebackType
from typing import TYPE_CHECKING, Any, Final, Protocol, Self

from klamm import testing
from klamm.control.arguments import duration_ms
from klamm.control.errors import ApplicationError
from klamm.control.units import doubt_about_seconds
from klamm.findings import Finding, Kind
from klamm.system import real_time
from klamm.testing.applications.launches import CommandLaunch, Launch, OnEnd
from klamm.testing.doubts import warn, warn_if_caught
from klamm.testing.threads import in_background

if TYPE_CHECKING:
    from klamm.control.declarations import Duration

_TIMEOUT_S: Final = 10
_CLEANUP_S: Final = 2.0
"""How long an application that may be crashing gets to finish its cleanup, so that its own error fails the test."""
_FUNCTION_CLOSING_S: Final = 0.03
_COMMAND_CLOSING_S: Final = 0.25
"""How long a consumer gets from its last commit to its departure. A command gets more, because SIGTERM leaves no trace
of an exception in flight."""


class Listener(Protocol):
    """The part of a cluster that follows its applications."""

    def note(self, text: str, *, is_cause: bool = False, output: str = "", has_ended: bool = False) -> None:
        """Add a line to the report's timeline, like the `note` control."""

    def started(self, application: Application) -> None:
        """Watch an application that has been started or restarted."""

    def dismissed(self, name: str) -> None:
        """Note that the test has stopped an application that had ended by itself, so that no timeout names it."""

    def stopped(self) -> None:
        """Note that the test has stopped an application, which explains the departures of consumers until now."""

    def group_left_unasked(self, since_ms: int, timeout_s: float) -> str:
        """Return a group that a consumer has left unasked since that time, or ""."""

    def crashed(self, application: Application) -> None:
        """End the waits that are running."""


class Application:
    """The application under test, as `Cluster.run` has started it.

    Used with `with` or `async with`, it is stopped at the end of the block, and otherwise at the end of the test. Its
    crash is raised once: by the current or next wait, or else when it is stopped.

    Example:
        ```python
        with cluster.run(["python", "billing.py"]) as billing:
            cluster.wait(group="billing", lag=0)
            billing.kill()
            billing.restart()
        ```
    """

    def __init__(
        self, name: str, launch: Callable[[OnEnd], Launch], stop: Callable[[], object] | None, listener: Listener
    ) -> None:
        self._name, self._new_launch, self._ask_to_stop, self._listener = name, launch, stop, listener
        self._crash: BaseException | None = None
        """The error of a crash, until it has been raised."""
        self._restarting = threading.RLock()
        self._stop_timeout_s: float = _TIMEOUT_S
        self._stop_status: int | None = None
        self._has_stop_warnings = True
        self._start()

    def __repr__(self) -> str:
        return f"<Application {self._name}, {'running' if self.is_running else 'not running'}>"

    @property
    def is_running(self) -> bool:
        return not self._launch.ended.is_set()

    @property
    def _is_command(self) -> bool:
        return isinstance(self._launch, CommandLaunch)

    @property
    def _is_finished(self) -> bool:
        """Whether the application has ended, and has no crash left to raise."""
        return not self.is_running and self._crash is None

    @property
    def _has_reported_crash(self) -> bool:
        return self._is_finished and self._launch.error is not None and not self._launch.is_stopping

    def _judge_earlier_crash(self) -> list[Finding]:
        text = f"the test has passed while {self._name} was not running, because it has crashed in an earlier test"
        return [Finding(Kind.EARLIER_CRASH, text)] if self._has_reported_crash else []

    @property
    def output(self) -> str:
        """What a command has printed since its latest start, on standard output and standard error.

        At least the last ten million characters are kept. If earlier ones are missing, reading this gives a warning.
        """
        __tracebackhide__ = True
        command = self._command("output")
        output = command.output
        if command.is_output_cut:
            way_out = "To search all of it, let the command print less, or write to a file"
            warn(
                Kind.PARTIAL_LIST,
                f"the output of {self._name} lacks its beginning, because it is too long. {way_out}",
            )
        return output

    @property
    def pid(self) -> int:
        """The process id of a command's latest start."""
        return self._command("pid").processes.pid

    @property
    def aio(self) -> AsyncApplication:
        """`stop`, `kill`, `restart` and `wait` as coroutines, for async tests."""
        return AsyncApplication(self)

    def stop(self, timeout: Duration | None = None) -> None:
        """Stop the application, and wait until it has ended. Does nothing if it is not running.

        A command gets SIGTERM, a task is cancelled, and a function gets KeyboardInterrupt, unless `run` was given
        `stop`. Raises the application's error if it has crashed, also while it was shutting down, and ApplicationError
        if it does not end in time. The default `timeout` is the `stop_timeout` of `run`.
        """
        __tracebackhide__ = True
        timeout_s = self._stop_timeout_s if timeout is None else _seconds(timeout)
        for watcher in testing.hook.watchers:
            watcher.before_stop(self)
        self._look_for_crash(min(_CLEANUP_S, timeout_s))
        with self._restarting:
            launch = self._launch
            was_running = self.is_running
            if was_running:
                self._check_can_wait("stop")
                self._request_stop()
        is_ended = launch.ended.wait(timeout_s)
        if not is_ended and self._ask_to_stop is None and launch.insist():
            is_ended, timeout_s = launch.ended.wait(timeout_s), 2 * timeout_s
        if not is_ended:
            if isinstance(launch, CommandLaunch):
                self.kill()
            hint = launch.hint if self._ask_to_stop is None else "its stop function has not made it return"
            raise ApplicationError(f"{self._name} did not stop within {timeout_s:g} s: {hint}")
        if launch.error is None and not launch.is_stopping:
            self._listener.dismissed(self._name)
        if was_running:
            self._listener.stopped()
        elif self._stop_status and launch.stop_status is None and not launch.is_stopping:
            launch.stop_status = self._stop_status  # so that a second stop does not warn again
            launch.doubts.append(f"its stop_status is {self._stop_status}, but it had ended before the stop")
        doubt = "\nAlso, ".join(dict.fromkeys(launch.doubts))
        launch.doubts.clear()
        self.raise_crash()
        if doubt and launch.error is None and self._has_stop_warnings:
            warn(Kind.DOUBTFUL_SHUTDOWN, f"klamm cannot tell whether {self._name} has shut down cleanly: {doubt}")
        elif was_running and launch.left_group and launch.error is None and self._has_stop_warnings:
            self._warn_of_departure(launch.left_group)

    def _warn_of_departure(self, group: str) -> None:
        """Warn that a task or thread may have died unseen. A command would have printed its stack trace."""
        __tracebackhide__ = True
        if not self._is_command:
            text = (
                f"{self._name} has kept running after some consumer had left group {group}. If that consumer was its "
                "own, an error may have ended its task or thread. Otherwise pass stop_warnings=False"
            )
            warn(Kind.DOUBTFUL_SHUTDOWN, text)  # the consumer may be the test's

    def kill(self) -> None:
        """Kill a command and its child processes with SIGKILL. Does nothing if it is not running."""
        command = self._command("kill")
        if self.is_running:
            command.is_stopping = True
            command.kill()
            command.ended.wait()
            self._listener.note(f"the test has killed {self._name}")

    def restart(self) -> None:
        """Stop the application if it is running, and start it again."""
        __tracebackhide__ = True
        self.stop()
        self._start_again()

    def wait(self, timeout: Duration = _TIMEOUT_S) -> Any:
        """Wait until the application has ended, and return a function's result or a command's exit status.

        Raises the application's error if it has crashed, and ApplicationError if it is still running after `timeout`.
        """
        __tracebackhide__ = True
        self._check_can_wait("wait")
        if not self._launch.ended.wait(timeout_s := _seconds(timeout)):
            raise ApplicationError(f"{self._name} is still running after {timeout_s:g} s")
        self.raise_crash()
        return self._launch.result

    def raise_crash(self) -> None:
        """Raise the application's error if it has crashed, and that error has not been raised yet."""
        __tracebackhide__ = True
        crash, self._crash = self._crash, None
        if crash is not None:
            raise crash

    def explain_timeout(self, error: BaseException) -> None:
        """Add to a wait's error that the application has crashed earlier, or else a running command's last output."""
        if not self.is_running and self._launch.error is not None:
            error.add_note(f"{self._name[:1].upper()}{self._name[1:]} is not running, because it has crashed earlier.")
        if self.is_running and isinstance(self._launch, CommandLaunch) and (lines := self._launch.last_lines()):
            error.add_note("\n".join([f"The last output of {self._name}:", *lines]))

    def _look_for_crash(self, timeout_s: float) -> None:
        """Let a crash that is under way finish, because the request to stop would erase its error."""
        launch = self._launch
        if not self.is_running or launch.is_stopping or not launch.can_wait():
            return
        closing_s = _COMMAND_CLOSING_S if self._is_command else _FUNCTION_CLOSING_S
        launch.left_group = self._listener.group_left_unasked(self._started_ms, closing_s)
        if launch.left_group or self._ask_to_stop is None:  # a stop function erases no exception
            launch.await_crash(timeout_s)

    def _start(self) -> None:
        self._started_ms = real_time.time_ns() // 1_000_000
        self._listener.note(f"{self._name} starts")
        self._launch = self._new_launch(self._on_end)
        self._listener.started(self)

    def _start_again(self) -> None:
        self._start()
        for watcher in testing.hook.watchers:
            watcher.restarted(self)

    def _request_stop(self) -> None:
        if not self._launch.is_stopping:
            self._launch.stop_status = self._stop_status
            self._launch.is_stopping = True
            self._listener.note(f"the test stops {self._name}")
            if self._ask_to_stop is None:
                self._launch.interrupt()
            else:
                self._launch.call_stop(self._ask_to_stop)

    def _on_end(self, launch: Launch) -> None:
        if (error := launch.error) is not None:
            summary, output = (str(error) or " ").splitlines()[0], ""
            if not isinstance(error, ApplicationError):
                summary = f"{type(error).__name__}: {summary}"
            elif isinstance(launch, CommandLaunch):
                summary, output = launch.exit_summary, launch.output_end.strip()
            text = f"{self._name[:1].upper()}{self._name[1:]} has crashed: {summary}"
            self._listener.note(text, is_cause=True, output=output)
            if not launch.is_stopping and any(watcher.restarts(launch) for watcher in testing.hook.watchers):
                self._start()
                return
            error.add_note(f"This error has crashed {self._name}.")
            if "main thread" in str(error):
                error.add_note("A function runs on another thread. To give it the main thread, run it as a command.")
            self._crash = error
            self._listener.crashed(self)
        elif not launch.is_stopping:
            self._listener.note(f"{self._name} has ended without an error", has_ended=True)

    def _command(self, feature: str) -> CommandLaunch:
        if not isinstance(self._launch, CommandLaunch):
            raise TypeError(f"{feature} needs a command, but {self._name} is a function in the test's process")
        return self._launch

    def _check_can_wait(self, method: str) -> None:
        if self.is_running and not self._launch.can_wait():
            way_out = f"use `await application.aio.{method}()`, or `async with cluster.run(...)`"
            raise ApplicationError(
                f"{self._name} is a task that cannot run while {method} blocks its event loop: {way_out}"
            )

    def close(self) -> None:
        """Stop the application like `stop`, but do not wait for a task whose event loop cannot run."""
        __tracebackhide__ = True
        if self.is_running and not self._launch.can_wait():
            self._request_stop()
        else:
            self.stop()

    def __enter__(self) -> Self:
        return self

    def __exit__(self, kind: object, error: BaseException | None, trace: TracebackType | None) -> None:
        __tracebackhide__ = True
        try:
            self.close()
        except Exception as later:
            if error is None or _is_skip(error):
                raise
            error.add_note(f"Also, {self._name} has failed: {later!r}")
            warn_if_caught(Kind.HIDDEN_FAILURE, f"{self._name} has failed while its block raised {error!r}: {later!r}")

    async def __aenter__(self) -> Self:
        return self

    async def __aexit__(self, kind: object, error: BaseException | None, trace: TracebackType | None) -> None:
        __tracebackhide__ = True
        await in_background(partial(self.__exit__, kind, error, trace), is_cleanup=True)


def _seconds(timeout: Duration) -> float:
    __tracebackhide__ = True
    if doubt := doubt_about_seconds("timeout", timeout):
        warn(Kind.TIME_UNIT, doubt)
    return duration_ms("timeout", timeout) / 1000


def _is_skip(error: BaseException) -> bool:
    """Return whether an exception skips a test under pytest or unittest, which would hide a note on it."""
    return type(error).__name__ in ("Skipped", "SkipTest")


class AsyncApplication:
    """The blocking methods of an `Application` as coroutines."""

    def __init__(self, application: Application) -> None:
        self._application = application

    async def stop(self, timeout: Duration | None = None) -> None:
        __tracebackhide__ = True
        await in_background(partial(self._application.stop, timeout), is_cleanup=True)

    async def kill(self) -> None:
        await in_background(self._application.kill, is_cleanup=True)

    async def restart(self) -> None:
        __tracebackhide__ = True
        await self.stop()
        self._application._start_again()  # on this thread, so that a task runs in this event loop

    async def wait(self, timeout: Duration = _TIMEOUT_S) -> Any:
        __tracebackhide__ = True
        return await in_background(partial(self._application.wait, timeout))
