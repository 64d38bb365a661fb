"""What the user wants to explore, and the error that ends an exploration."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from typing import Final

from klamm.control.seed import Seed
from klamm.tuples import NamedTuple

PATIENCE_S: Final = 15
AUTO_COMMIT_S: Final = 6.5
"""A little more than the interval at which common clients commit by default."""


class ExploreError(RuntimeError):
    """The application cannot be explored. The message says why, and what to do."""


class Cancelled(Exception):
    """The exploration has ended, so the run must end too."""


class Options(NamedTuple):
    """The options of `klamm explore`. `check` and `before` are shell commands, and a `jobs` of None means automatic."""

    command: Sequence[str]
    seed: Seed
    check: str | None = None
    before: str | None = None
    jobs: int | None = None
    port: int = 0
    registry: int | bool = False
    settings: Mapping[str, str] = {}
    engine: str = "klamm"
    ignored: Sequence[str] = ()
    start_timeout_s: float = 30
    quiet_s: float = 1.5
    patience_s: float = PATIENCE_S
