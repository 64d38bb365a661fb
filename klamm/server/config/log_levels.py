"""The log levels that the config APIs list and change (KIP-412).

Levels have Kafka's names. FATAL is Python's CRITICAL; Python has no TRACE, which becomes DEBUG.

A level that a client sets belongs to its node, and ends with it. Python's loggers, however, belong to the process,
which can have several nodes and a program that watches their log. So a logger gets the most verbose level that any node
asks for, and gets its own level back when no node does.
"""

from __future__ import annotations

import logging
import threading
from collections.abc import Mapping
from typing import TYPE_CHECKING, Final

from klamm.tuples import NamedTuple

if TYPE_CHECKING:
    from klamm.server.broker import Broker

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


class _Request(NamedTuple):
    """The levels that one node asks of the process's loggers, by Python's logger name."""

    levels: Mapping[str, int]
    is_guest: bool
    """Whether the node runs on a background thread of another program, whose log it must not make less verbose."""


class _Replacement(NamedTuple):
    """The level that the program had given to a logger, and the level that the nodes have given it instead."""

    own: int
    applied: int


_lock: Final = threading.RLock()
_requests: Final[dict[Broker, _Request]] = {}
_replacements: Final[dict[logging.Logger, _Replacement]] = {}


def loggers(broker: Broker) -> dict[str, str]:
    """Return the effective level of each of klamm's loggers for a node. The logger `klamm` is reported as `root`."""
    with _lock:
        numbers = {ROOT: _effective_level(logging.getLogger(_PACKAGE), broker.log_levels)}
        for name, logger in sorted(logging.Logger.manager.loggerDict.items()):
            if isinstance(logger, logging.Logger) and name.startswith(f"{_PACKAGE}."):
                numbers[name] = _effective_level(logger, broker.log_levels)
    return {name: _level_name(number) for name, number in numbers.items()}


def set_level(broker: Broker, name: str, level: str | None) -> None:
    """Set the level of a node's logger. If `level` is None, the logger inherits its parent's level."""
    number = logging.NOTSET if level is None else LEVELS[level]
    replace_levels(broker, {**broker.log_levels, _PACKAGE if name == ROOT else name: number})


def replace_levels(broker: Broker, levels: Mapping[str, int]) -> None:
    """Replace all levels that clients have set on a node. Call it on the node's thread."""
    broker.log_levels = levels
    with _lock:
        if levels:
            _requests[broker] = _Request(levels, threading.current_thread() is not threading.main_thread())
        else:
            _requests.pop(broker, None)
        _apply_requests()


def _apply_requests() -> None:
    """Give the process's loggers their own levels back, and then the levels that the nodes ask for."""
    for logger in _replacements:
        logger.setLevel(_own_level(logger))
    _replacements.clear()
    views = [request.levels for request in _requests.values()]
    if any(request.is_guest for request in _requests.values()):
        # A view without levels stands for the host program's own levels, so no logger becomes less verbose than those.
        views.append({})
    for name in sorted({name for levels in views for name in levels}):  # a parent comes before its children
        logger = logging.getLogger(name)
        own = logger.level
        wanted = min(_effective_level(logger, levels) for levels in views)  # the most verbose level wins
        if wanted != logger.getEffectiveLevel():
            logger.setLevel(wanted)
            _replacements[logger] = _Replacement(own, wanted)


def _own_level(logger: logging.Logger) -> int:
    """Return the level that the program has given to a logger, also if it has done so after a client."""
    replacement = _replacements.get(logger)
    if replacement is not None and replacement.applied == logger.level:
        return replacement.own
    return logger.level


def _effective_level(logger: logging.Logger, levels: Mapping[str, int]) -> int:
    """Return the effective level that a logger would have if only `levels` had been set by clients."""
    level = levels.get(logger.name, _own_level(logger))
    if level == logging.NOTSET and logger.parent is not None:
        return _effective_level(logger.parent, levels)
    return level


def _level_name(number: int) -> str:
    return _NAMES.get(number) or min(LEVELS, key=lambda name: abs(LEVELS[name] - number))
