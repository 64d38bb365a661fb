"""Keeps a background activity going while a test or benchmark does something else."""

from __future__ import annotations

import threading
from collections.abc import Callable, Iterator
from contextlib import contextmanager


@contextmanager
def repeating(work: Callable[[], object]) -> Iterator[None]:
    """Call `work` in a loop on another thread until the `with` block exits.

    The first exception from `work` stops the loop, and is raised when the block exits.
    """
    is_over = threading.Event()
    failures: list[BaseException] = []

    def repeat() -> None:
        try:
            while not is_over.is_set():
                work()
        except BaseException as error:
            failures.append(error)

    thread = threading.Thread(target=repeat)
    thread.start()
    try:
        yield
    finally:
        is_over.set()
        thread.join()
    if failures:
        raise failures[0]
