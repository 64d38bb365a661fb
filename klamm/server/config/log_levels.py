"""The loggers of this process, which the config APIs can list and change (KIP-412).

Levels have Kafka's names. FATAL is Python's CRITICAL; Python has no TRACE, which becomes DEBUG.
"""

from __future__ import annotations

import logging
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


def loggers() -> dict[str, str]:
    """Return the effective level of each of klamm's loggers. The logger `klamm` is reported as `root`."""
    levels = {ROOT: _level(logging.getLogger(_PACKAGE))}
    for name, logger in sorted(logging.Logger.manager.loggerDict.items()):
        if isinstance(logger, logging.Logger) and name.startswith(f"{_PACKAGE}."):
            levels[name] = _level(logger)
    return levels


def _level(logger: logging.Logger) -> str:
    number = logger.getEffectiveLevel()
    return _NAMES.get(number) or min(LEVELS, key=lambda name: abs(LEVELS[name] - number))


def set_level(name: str, level: str | None) -> None:
    """Set the level of a logger. If `level` is None, the logger inherits its parent's level."""
    logger = logging.getLogger(_PACKAGE if name == ROOT else name)
    logger.setLevel(logging.NOTSET if level is None else LEVELS[level])
