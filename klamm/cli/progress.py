"""Progress bars on standard error, if it is a terminal."""

from __future__ import annotations

import os
import stat
import sys
import time
from collections.abc import Callable, Iterator
from contextlib import ExitStack, contextmanager
from typing import IO, TYPE_CHECKING, Any, Final

if TYPE_CHECKING:
    from rich.progress import Progress

_DELAY_S: Final = 0.5


@contextmanager
def progress_bar(
    title: str, total: int | None, is_enabled: bool = True, *, unit: str = "bytes", is_delayed: bool = False
) -> Iterator[Callable[[int], None] | None]:
    """Show a progress bar, and yield a function that advances it. Yields None if stderr is not a terminal.

    `total` is the amount of work, or None if that is unknown. If `is_delayed` is set, the bar only appears once the
    work has taken half a second.
    """
    if not (is_enabled and sys.stderr.isatty()):
        yield None
        return
    shown_s = time.monotonic()
    if is_delayed:
        shown_s += _DELAY_S
    bar, done = None, 0

    def advance(count: int) -> None:
        nonlocal bar, done
        done += count
        if bar is None and time.monotonic() >= shown_s:
            bar = stack.enter_context(_bar(unit))
            bar.add_task(title, total=total)
        if bar is not None:
            bar.update(bar.task_ids[0], completed=done)

    with ExitStack() as stack:
        advance(0)
        yield advance


def _bar(unit: str) -> Progress:
    from rich.console import Console
    from rich.progress import BarColumn, DownloadColumn, Progress, TextColumn, TimeRemainingColumn, TransferSpeedColumn

    amounts = (
        [DownloadColumn(), TransferSpeedColumn()] if unit == "bytes" else [TextColumn(f"{{task.completed:,}} {unit}")]
    )
    columns = (TextColumn("{task.description}"), BarColumn(), *amounts, TimeRemainingColumn())
    return Progress(*columns, console=Console(stderr=True), transient=True)


def file_size(stream: IO[Any]) -> int | None:
    """Return the size of the stream's file, or None for a pipe or a terminal."""
    try:
        status = os.fstat(stream.fileno())
    except OSError:
        return None
    return status.st_size if stat.S_ISREG(status.st_mode) else None
