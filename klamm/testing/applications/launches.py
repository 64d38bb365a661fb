"""One run of an application: a function on a thread, an async function as a task, or a command."""

from __future__ import annotations

import asyncio
import codecs
import contextlib
import inspect
import sys
import threading
import traceback
from abc import ABC, abstractmethod
from collections import deque
from collections.abc import Awaitable, Callable, Coroutine, Iterator, Mapping, Sequence
from typing import Any, Final

from klamm.control.errors import ApplicationError
from klamm.proxy.secrets import redact
from klamm.system import real_time
from klamm.system.process_tree import ProcessTree
from klamm.system.processes import status_text
from klamm.testing.applications import shutdowns
from klamm.testing.applications.interrupts import interrupt_event_loop, raise_in_thread
from klamm.testing.applications.shutdowns import INTERRUPTIONS, Shutdown

OnEnd = Callable[["Launch"], None]
_OUTPUT_CHUNKS: Final = 5000
_CHUNK_BYTES: Final = 8192
_SHOWN_LINES: Final = 20
_COPIED_MAX: Final = 100_000
"""The number of characters that are copied to the test's output. A command in a failure loop prints without end."""
_POLL_S: Final = 0.01
_OUTPUT_S: Final = 1.0
"""How long to wait for a command's last output. A process that has left the group may keep the pipe open."""


class Launch(ABC):
    """A run of an application. When it is over, `on_end` is called, and then `ended` is set.

    `error` is the reason for a crash, or None. `result` is a function's result or a command's exit status. `doubt`
    describes a shutdown that may or may not have failed.
    """

    hint = "pass stop=, a function that makes it return, or run it as a command"
    """What to do if the application ignores the request to stop."""

    def __init__(self, on_end: OnEnd) -> None:
        self._on_end = on_end
        self.ended = threading.Event()
        self.is_stopping = False
        self.result: Any = None
        self.error: BaseException | None = None
        self.doubt = ""

    @abstractmethod
    def interrupt(self) -> None:
        """Ask the application to stop."""

    def insist(self) -> bool:
        """Interrupt an application that has not stopped in time more forcefully. Return False if there is no way."""
        return False

    def call_stop(self, stop: Callable[[], object]) -> None:
        """Ask the application to stop with its own function."""
        stop()

    def can_wait(self) -> bool:
        """Return whether the application can end while the calling thread is blocked."""
        return True

    def _fail(self, error: BaseException) -> None:
        """Record the exception that has ended a function, unless the function has only exited normally."""
        if isinstance(error, SystemExit) and error.code in (None, 0):
            return
        if self.is_stopping and (shutdown := shutdowns.of_function(error)) is not Shutdown.FAILED:
            if shutdown is Shutdown.DOUBTFUL:
                self.doubt = f"it has raised {error!r} when it was interrupted"
            return
        trace = error.__traceback__
        while trace is not None and trace.tb_frame.f_globals is globals():
            trace = trace.tb_next
        self.error = error.with_traceback(trace)
        if isinstance(error, (*INTERRUPTIONS, SystemExit)):  # these would end the test run
            self.error = ApplicationError(f"the application has raised {error!r}")
            self.error.__cause__ = error

    def _end(self) -> None:
        try:
            self._on_end(self)
        finally:
            self.ended.set()


class ThreadLaunch(Launch):
    """Runs a function on a thread. It is interrupted with KeyboardInterrupt, as by Ctrl-C."""

    def __init__(self, function: Callable[[], object], on_end: OnEnd) -> None:
        super().__init__(on_end)
        self._lock, self._has_begun = threading.Lock(), threading.Event()
        self._is_interruptible = True
        self._thread_id = 0
        threading.Thread(target=self._run, args=[function], name="klamm-application", daemon=True).start()
        self._has_begun.wait()

    def interrupt(self) -> None:
        if self._is_interruptible and not interrupt_event_loop(self._thread_id):
            with self._lock:
                if self._is_interruptible:
                    self._is_interruptible = False
                    raise_in_thread(self._thread_id, KeyboardInterrupt)

    def insist(self) -> bool:
        """Interrupt the function's event loop again, which cancels all its tasks, as a second Ctrl-C does."""
        self.doubt = "it has not stopped when its main task was cancelled, so klamm has cancelled all its tasks"
        if not (self._is_interruptible and interrupt_event_loop(self._thread_id)):
            self.doubt = ""
        return bool(self.doubt)

    def _run(self, function: Callable[[], object]) -> None:
        self._thread_id = threading.get_ident()
        self._call(function, self._has_begun.set)
        self._end()

    def _call(self, function: Callable[[], object], on_begin: Callable[[], object]) -> None:
        try:
            try:
                on_begin()
                self.result = function()
            finally:
                with self._lock:
                    self._is_interruptible = False
            if inspect.iscoroutine(self.result):
                self.result.close()
                raise TypeError("the function has returned a coroutine: pass the async function itself to run")
        except BaseException as error:
            self._fail(error)


class TaskLaunch(Launch):
    """Runs a coroutine as a task of the running event loop, or on its own thread if no loop is running.

    It is interrupted by cancelling the task.
    """

    hint = "it must not suppress asyncio.CancelledError"

    def __init__(self, coroutine: Coroutine[Any, Any, object], on_end: OnEnd) -> None:
        super().__init__(on_end)
        self._coroutine, self._has_own_loop = coroutine, _running_loop() is None
        self._loop = _running_loop() or asyncio.new_event_loop()
        self._task = self._loop.create_task(self._run())
        self._task.add_done_callback(self._done)
        self._stopping: asyncio.Task[None] | None = None
        """The task that awaits an async stop function."""
        self._is_over = asyncio.Event()
        if self._has_own_loop:
            threading.Thread(target=self._run_loop, name="klamm-application", daemon=True).start()

    def interrupt(self) -> None:
        self.call_stop(self._task.cancel)

    def call_stop(self, stop: Callable[[], object]) -> None:
        """Call `stop` in the task's event loop, because functions such as `asyncio.Event.set` are not thread-safe."""
        with contextlib.suppress(RuntimeError):  # the loop is closed
            self._loop.call_soon_threadsafe(self._stop_in_loop, stop)

    def _stop_in_loop(self, stop: Callable[[], object]) -> None:
        with self._failing_with_stop():
            if not self._task.done() and inspect.isawaitable(result := stop()):
                self._stopping = self._loop.create_task(self._await_stop(result))

    async def _await_stop(self, stopping: Awaitable[object]) -> None:
        with self._failing_with_stop():
            await stopping

    @contextlib.contextmanager
    def _failing_with_stop(self) -> Iterator[None]:
        """Treat an error of the stop function as a crash, and cancel the task."""
        try:
            yield
        except Exception as error:
            self._fail(error)
            self._task.cancel()

    def can_wait(self) -> bool:
        return self._has_own_loop or (self._loop.is_running() and self._loop is not _running_loop())

    async def _run(self) -> None:
        try:
            self.result = await self._coroutine
        except BaseException as error:
            self.is_stopping |= self._task.cancelling() > 0  # for example, the test's event loop is closing
            if isinstance(error, RuntimeError) and _is_from_trio(error):
                error.add_note("An async function runs on asyncio. For trio, use run(trio.run, main), or a command.")
            self._fail(error)

    def _done(self, _: object) -> None:
        self._coroutine.close()  # in case the task was cancelled before it began
        if self._stopping is not None and not self._stopping.done():  # the stop function is still cleaning up
            self._stopping.add_done_callback(self._done)
        elif self._has_own_loop:
            self._is_over.set()
        else:
            self._end()

    def _run_loop(self) -> None:
        with asyncio.Runner(loop_factory=lambda: self._loop) as runner:
            runner.run(self._is_over.wait())
        self._end()


def _is_from_trio(error: BaseException) -> bool:
    frames = traceback.walk_tb(error.__traceback__)
    return any(frame.f_globals.get("__name__", "").startswith("trio.") for frame, _ in frames)


def _running_loop() -> asyncio.AbstractEventLoop | None:
    with contextlib.suppress(RuntimeError):
        return asyncio.get_running_loop()
    return None


class CommandLaunch(Launch):
    """Runs a command, and copies its output to this process's standard output. The constructor raises OSError."""

    exit_summary = ""
    """How a failed command has exited, without its output."""

    hint = "it has not exited after SIGTERM, and was killed"

    def __init__(
        self,
        command: Sequence[str],
        environment: Mapping[str, str],
        directory: str | None,
        on_end: OnEnd,
        *,
        copies_output: bool = True,
    ) -> None:
        super().__init__(on_end)
        self._copies_output = copies_output
        self.processes = ProcessTree(command, environment, directory)
        self._chunks = deque[str](maxlen=_OUTPUT_CHUNKS)
        self._copying = threading.Thread(target=self._copy_output, name="klamm-application", daemon=True)
        self._is_killed = False
        self._printed = self._printed_before_stop = 0
        """The number of characters that the command has printed, in all and until it was asked to stop."""
        self._copying.start()
        threading.Thread(target=self._watch, name="klamm-application", daemon=True).start()

    @property
    def output(self) -> str:
        return "".join(self._chunks.copy())

    @property
    def output_end(self) -> str:
        return self.output[-_COPIED_MAX:]

    def last_lines(self) -> list[str]:
        """Return the end of the output for an error message, with secrets hidden."""
        return redact(self.output_end).strip().splitlines()[-_SHOWN_LINES:]

    def interrupt(self) -> None:
        self._printed_before_stop = self._printed
        self.processes.terminate()

    def kill(self) -> None:
        self._is_killed, self._printed_before_stop = True, self._printed
        self.processes.kill()

    def _copy_output(self) -> None:
        decoder, room = codecs.getincrementaldecoder("utf-8")("replace"), _COPIED_MAX * self._copies_output
        with self.processes.output as pipe:
            while data := pipe.read1(_CHUNK_BYTES):  # type: ignore[attr-defined]
                self._chunks.append(text := decoder.decode(data))
                self._printed += len(text)
                if room > 0:
                    room -= len(text)
                    with contextlib.suppress(OSError, ValueError):  # pytest has closed its capture, or it is not UTF-8
                        sys.stdout.write(text + "\n[klamm omits the command's further output]\n" * (room <= 0))

    def _watch(self) -> None:
        self.result = self.processes.wait()
        was_stopping = self.is_stopping
        # A wrapper script may exit before the application has shut down. The output ends when both have.
        while was_stopping and not self._is_killed and self._copying.is_alive() and self.processes.has_processes():
            real_time.sleep(_POLL_S)
        self.processes.close()
        self._copying.join(_OUTPUT_S)
        shutdown = Shutdown.CLEAN if self.result == 0 else Shutdown.FAILED
        if was_stopping:
            count = self._printed - self._printed_before_stop
            shutdown = shutdowns.of_command(self.result, self.output[-count:] * (count > 0), is_killed=self._is_killed)
        if shutdown is Shutdown.FAILED:
            self.error = ApplicationError(self._exit_text(was_stopping))
        elif shutdown is Shutdown.DOUBTFUL:
            self.doubt = self._exit_text(was_stopping)
        self._end()

    def _exit_text(self, was_stopping: bool) -> str:
        lines = self.last_lines()
        how = status_text(self.result) + " while it was stopped" * was_stopping
        self.exit_summary = f"the command has exited with {how}{'' if lines else ', and has printed nothing'}"
        return "\n".join([f"{self.exit_summary}. Its last output:", *lines]) if lines else self.exit_summary
