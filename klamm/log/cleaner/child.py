"""Runs a compaction pass in a child process, so that its per-record loops do not compete with the event loop.

The cleaner thread starts the child, sends it a plan and receives the cleaned segments one by one. Both sides are in
this module. The child only reads segments and writes `.cleaned` files. It exits when its stdin closes or its parent
exits. To abort a pass, the parent kills the child and removes the files that it has written.
"""

from __future__ import annotations

import os
import pickle
import subprocess
import sys
from collections.abc import Callable, Generator
from contextlib import suppress
from pathlib import PurePath
from typing import IO, Any, Final

from klamm.log.cleaner.cleaning import CleanedGroup, CleaningPass
from klamm.log.cleaner.metrics import CleaningStats
from klamm.log.cleaner.offset_map import OffsetMap
from klamm.log.cleaner.plan import ChildEnded, CleanerSettings, CleaningPlan
from klamm.log.cleaner.throttle import Throttle
from klamm.log.disk.disk import RealDisk
from klamm.log.partition.swap import remove_cleaned
from klamm.runtime.clock import StoppedClock
from klamm.system.calls import SYSTEM
from klamm.tuples import NamedTuple

_POLL_S: Final = 0.05
_ROOT: Final = str(PurePath(__file__).parents[3])
"""The directory that contains the `klamm` package.

It is added to the child's PYTHONPATH, because klamm may not be installed.
"""


class _PassRequest(NamedTuple):
    plan: CleaningPlan
    settings: CleanerSettings


class _PassResult(NamedTuple):
    """The child's last message of a pass, with the error if the pass failed."""

    end_offset: int
    stats: CleaningStats
    error: Exception | None


class CleanerChild:
    """The child process that runs the passes of one cleaner thread. It is started when the first pass needs it."""

    def __init__(self) -> None:
        self._process: subprocess.Popen[bytes] | None = None

    def run(
        self,
        plan: CleaningPlan,
        settings: CleanerSettings,
        checkpoint: Callable[[int], None],
        now_ms: Callable[[], float],
    ) -> ChildPass:
        """Return a compaction pass that runs in the child process.

        The child cleans one segment group each time the caller asks for the next.
        """
        return ChildPass(self, plan, settings, checkpoint, now_ms)

    def clean(
        self, plan: CleaningPlan, settings: CleanerSettings, checkpoint: Callable[[int], None]
    ) -> Generator[CleanedGroup | _PassResult, None, None]:
        """Yield each cleaned group and then the pass's result. Raises ChildEnded or OSError.

        `checkpoint(0)` is called while waiting for the child, and may raise to abort the pass.
        """
        process = self._process or self._start()
        assert process.stdin is not None and process.stdout is not None
        cleaned = None
        try:
            _send(process.stdin, _PassRequest(plan, settings))
            while True:
                while not SYSTEM.wait_readable(process.stdout, _POLL_S):
                    checkpoint(0)
                cleaned = _receive(process.stdout)
                yield cleaned
                if isinstance(cleaned, _PassResult):
                    return
                checkpoint(0)
                _send(process.stdin, None)
        except (EOFError, pickle.UnpicklingError):
            raise ChildEnded(f"the process of the log cleaner has exited with status {process.wait()}") from None
        finally:
            if not isinstance(cleaned, _PassResult):
                self.close()
                with suppress(OSError):  # the partition was deleted, or the next pass removes the files
                    remove_cleaned(RealDisk(), plan.directory)

    def _start(self) -> subprocess.Popen[bytes]:
        path = os.pathsep.join([_ROOT, *filter(None, [os.environ.get("PYTHONPATH")])])
        code = f"from klamm.log.cleaner.child import main; main({os.getpid()})"
        try:
            process = SYSTEM.spawn_python(["-P", "-c", code], {**os.environ, "PYTHONPATH": path})
        except OSError as error:
            raise ChildEnded(f"cannot start the log cleaner process: {error}") from None
        self._process = process
        return process

    def close(self) -> None:
        """Kill the child."""
        process, self._process = self._process, None
        if process is not None:
            process.kill()
            process.wait()
            for pipe in (process.stdin, process.stdout):
                assert pipe is not None
                try:
                    pipe.close()
                except OSError:
                    pass  # the pipe is broken


class ChildPass:
    """The counterpart of `CleaningPass` that runs in a child process.

    `end_offset` and `stats` are set once the `groups` iterator is exhausted.
    """

    def __init__(
        self,
        child: CleanerChild,
        plan: CleaningPlan,
        settings: CleanerSettings,
        checkpoint: Callable[[int], None],
        now_ms: Callable[[], float],
    ) -> None:
        self._child = child
        self._plan = plan
        self._settings = settings
        self._checkpoint = checkpoint
        self.stats = CleaningStats(now_ms())
        self.end_offset = plan.first_dirty_offset

    def groups(self) -> Generator[CleanedGroup, None, None]:
        for result in self._child.clean(self._plan, self._settings, self._checkpoint):
            if isinstance(result, CleanedGroup):
                yield result
            else:
                self.stats, self.end_offset = result.stats, result.end_offset
                if result.error is not None:
                    raise result.error


def _send(pipe: IO[bytes], message: object) -> None:
    try:
        pickle.dump(message, pipe, pickle.HIGHEST_PROTOCOL)
        pipe.flush()
    except OSError:  # a broken pipe; EINVAL on Windows
        raise EOFError from None


def _receive(pipe: IO[bytes]) -> Any:
    # Safe to unpickle: only this module writes to the pipe.
    return pickle.load(pipe)


# -- the child --


def _serve(orders: IO[bytes], answers: IO[bytes], parent: int) -> None:
    clock = StoppedClock()
    while True:
        try:
            order: _PassRequest = _receive(orders)
        except EOFError:
            return
        settings = order.settings
        # All threads share one limit. The processes cannot coordinate, so each gets an equal share.
        rate = settings.io_bytes_per_second_max / settings.threads
        throttle = Throttle(rate, clock.monotonic_ms)

        def checkpoint(size: int, throttle: Throttle = throttle) -> None:
            throttle.spend(size)
            if delay_ms := throttle.delay_ms:
                _wait(orders, delay_ms / 1000)
            if not SYSTEM.has_parent(parent):
                os._exit(1)  # another node may use the directory by now

        run = CleaningPass(
            RealDisk(),
            order.plan,
            OffsetMap(settings.map_bytes, settings.load_factor),
            chunk_bytes=settings.chunk_bytes,
            checkpoint=checkpoint,
            now_ms=clock.monotonic_ms,
        )
        error: Exception | None = None
        try:
            for group in run.groups():
                _send(answers, group)
                _receive(orders)
        except EOFError:
            return
        except Exception as caught:
            error = _portable(caught)
        _send(answers, _PassResult(run.end_offset, run.stats, error))


def _wait(orders: IO[bytes], seconds: float) -> None:
    """Sleep for `seconds` to throttle the pass. Exit this process if the parent has exited.

    The parent sends nothing while a group is being cleaned. If the pipe `orders` becomes readable, the parent must
    therefore have closed it.
    """
    if SYSTEM.wait_readable(orders, seconds):
        os._exit(1)


def _portable(error: Exception) -> Exception:
    """Return `error`, or a RuntimeError with its message if it does not survive pickling."""
    try:
        copy = pickle.loads(pickle.dumps(error))
    except Exception:
        return RuntimeError(f"{type(error).__name__}: {error}")
    return error if type(copy) is type(error) else RuntimeError(str(error))


def main(parent: int) -> None:
    """Run the requested passes until stdin closes or the process `parent` exits."""
    answers = os.fdopen(os.dup(1), "wb")
    os.dup2(2, 1)  # keep stray output out of the response pipe
    _serve(sys.stdin.buffer, answers, parent)
