"""Keeps the log records of an in-process cluster away from the root logger, as if the cluster ran in another process.

A test's `caplog` or `assertNoLogs` then sees only the records of the application under test. To get klamm's records
anyway, set a level on the logger `klamm` or on one below it. Startup warnings always reach the root logger, because
they are about the test's own arguments.
"""

from __future__ import annotations

import logging
import threading
from collections.abc import Iterator
from contextlib import contextmanager
from typing import Final

from klamm import testing
from klamm.runtime.io_thread import owner_thread

THREAD_NAME: Final = "klamm-cluster"
_KLAMM: Final = logging.getLogger("klamm")


class _Gate(logging.Handler):
    """Forwards a record to the root logger only if the user has set a level for it, or if it is a startup warning."""

    def emit(self, record: logging.LogRecord) -> None:
        from klamm.launch.logs import escape_record

        escape_record(record)
        logger: logging.Logger | None = logging.getLogger(record.name)
        while logger is not None and logger is not _PARENT and logger is not logging.root and not logger.level:
            logger = logger.parent
        has_level = logger is not _PARENT and logger is not logging.root
        thread = threading.current_thread()
        started = _started.get(owner_thread())
        is_startup_warning = record.levelno >= logging.WARNING and started is not None and not started.is_set()
        is_wanted = has_level or is_startup_warning
        # Records from the main thread are never a cluster's. Without any handler, Python prints warnings to stderr.
        if is_wanted or thread is threading.main_thread() or not logging.root.handlers:
            logging.root.callHandlers(record)
        elif not testing.hook.watchers and logging.lastResort and record.levelno >= logging.lastResort.level:
            logging.lastResort.handle(record)  # print it as a child process would; under pytest the report has it


# Use an unregistered parent logger instead of `propagate = False`, because pytest may add `caplog`'s handler to every
# registered logger that does not propagate.
_PARENT: Final = logging.Logger("klamm-gate")
_PARENT.parent, _PARENT.propagate = logging.root, False
_PARENT.addHandler(_Gate())
_lock: Final = threading.Lock()
_started: Final[dict[threading.Thread, threading.Event]] = {}
"""The thread of each running cluster, with an event that is set when its startup has finished."""


def _divert_asyncio(record: logging.LogRecord) -> bool:
    """Redirect asyncio's log records from a cluster's event loop to the logger `klamm.asyncio`."""
    if record.threadName != THREAD_NAME:
        return True
    record.name = "klamm.asyncio"
    _KLAMM.handle(record)
    return False


@contextmanager
def separate_log(started: threading.Event) -> Iterator[None]:
    """Detach klamm's loggers from the root logger until the last cluster stops. Call it on the cluster's thread."""
    thread = threading.current_thread()  # a later call returns another object if gevent has patched `threading`
    with _lock:
        _started[thread] = started
        _KLAMM.parent = _PARENT
        logging.getLogger("asyncio").addFilter(_divert_asyncio)
    try:
        yield
    finally:
        with _lock:
            del _started[thread]
            if not _started:
                _KLAMM.parent = logging.root
                logging.getLogger("asyncio").removeFilter(_divert_asyncio)
