"""Shows how far an exploration has come: as a bar on a terminal, and as occasional lines in a log."""

from __future__ import annotations

import contextlib
import sys
import threading
from collections.abc import Callable, Iterator
from functools import partial
from typing import Final

from klamm.system import real_time
from klamm.tuples import NamedTuple

_INTERVAL_S: Final = 30.0
_TICK_S: Final = 1.0


class Display(NamedTuple):
    """`update` gets the number of faults that are done, and their total. `write` prints some lines at once."""

    update: Callable[[int, int], None]
    write: Callable[[str], None]


class ProgressLog:
    """Passes a line to `write` at most every 30 s."""

    def __init__(self, write: Callable[[str], object]) -> None:
        self._write = write
        self._began_s = real_time.monotonic()
        self._written_s = self._began_s
        self._state = "clean runs"

    def update(self, done: int, total: int) -> None:
        self._state = f"{done} of {total} faults done"
        self.write_if_due()

    def write_if_due(self) -> None:
        now_s = real_time.monotonic()
        if now_s - self._written_s >= _INTERVAL_S:
            self._written_s = now_s
            self.write(f"klamm explore: {self._state} ({now_s - self._began_s:.0f} s)")

    def write(self, text: str) -> None:
        with contextlib.suppress(OSError):  # the reader may be gone
            self._write(text)


def on_standard_error() -> contextlib.AbstractContextManager[Display]:
    return _bar() if sys.stderr.isatty() else _lines()


@contextlib.contextmanager
def _lines() -> Iterator[Display]:
    log = ProgressLog(partial(print, file=sys.stderr, flush=True))
    is_over = threading.Event()

    def keep_writing() -> None:  # a single run can take minutes
        while not is_over.wait(_TICK_S):
            log.write_if_due()

    threading.Thread(target=keep_writing, name="klamm-explore", daemon=True).start()
    try:
        yield Display(log.update, log.write)
    finally:
        is_over.set()


@contextlib.contextmanager
def _bar() -> Iterator[Display]:
    from rich.console import Console
    from rich.progress import BarColumn, MofNCompleteColumn, Progress, TimeElapsedColumn

    columns = "{task.description}", BarColumn(), MofNCompleteColumn(), TimeElapsedColumn()
    with Progress(*columns, console=Console(stderr=True), transient=True) as bar:
        task = bar.add_task("clean runs", total=None)
        yield Display(
            update=lambda done, total: bar.update(task, description="faults", completed=done, total=total),
            write=partial(bar.console.out, highlight=False),
        )
