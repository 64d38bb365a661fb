"""The loggers of this process, which the config APIs can list and change (KIP-412).

Levels have Kafka's names. FATAL is Python's CRITICAL; Python has no TRACE, which becomes DEBUG.
"""

from __future__ import annotations

import logging
import threading
from typing import Final

ROOT: Final = "root"
_PACKAGE: Final = "klamm"
LEVELS: Final = {
    "FATAL": logging.CRITICAL,
    "ERROR": logging.ERROR,
    "WARN": logging.WARNING,
    "INFO": logging.INFO,
    "DEBUG": logging.DEBUG,
    "TRACE": logging.DEBUG,
}
_NAMES: Final = {number: name for name, number in reversed(LEVELS.items())}
_of_thread: threading.local | None = None


def separate_by_thread() -> None:
    """Keep the levels that clients set for each thread, instead of applying them to the process's loggers.

    This is for a process that prints no log and runs each cluster on a thread. One cluster's levels then neither show
    in another cluster, nor remove warnings from its report.
    """
    global _of_thread
    _of_thread = threading.local()


def loggers() -> dict[str, str]:
    """Return the effective level of each of klamm's loggers. The logger `klamm` is reported as `root`."""
    levels = {ROOT: _level(logging.getLogger(_PACKAGE))}
    for name, logger in sorted(logging.Logger.manager.loggerDict.items()):
        if isinstance(logger, logging.Logger) and name.startswith(f"{_PACKAGE}."):
            levels[name] = _level(logger)
    return levels


def _level(logger: logging.Logger) -> str:
    own, name = {} if _of_thread is None else vars(_of_thread), logger.name
    while name and not own.get(name):
        name = name.rpartition(".")[0]
    number = own[name] if name else logger.getEffectiveLevel()
    return _NAMES.get(number) or min(LEVELS, key=lambda name: abs(LEVELS[name] - number))


def set_level(name: str, level: str | None) -> None:
    """Set the level of a logger. If `level` is None, the logger inherits its parent's level."""
    logger = logging.getLogger(_PACKAGE if name == ROOT else name)
    number = logging.NOTSET if level is None else LEVELS[level]
    if _of_thread is None:
        logger.setLevel(number)
    else:
        vars(_of_thread)[logger.name] = number
