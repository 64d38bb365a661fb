"""What the user wants to explore, and the error that ends an exploration."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from typing import Final

from klamm.control.seed import Seed
from klamm.explore.policy import Policy
from klamm.tuples import NamedTuple

APPLICATION: Final = "application"
"""The name of the service whose command follows `--`."""
VARIABLES: Final = ("run_dir", "state_dir", "instance", "port", "item", "acknowledged")
"""The placeholders that are also environment variables: `{run_dir}` is `KLAMM_RUN_DIR`."""
AUTO_COMMIT_S: Final = 6.5
"""A little more than the interval at which common clients commit by default."""
STREAMS_COMMIT_S: Final = 35.0
"""A little more than the interval at which Kafka Streams commits, and writes its cached results, by default."""


class ExploreError(RuntimeError):
    """The application cannot be explored. The message says why, and what to do."""


class Cancelled(Exception):
    """The exploration has ended, so the run must end too."""


class Options(NamedTuple):
    """The options of `klamm explore`. Under pytest, only the times apply.

    - `services` has the command of each service by its name, and `dependencies` the host and port of each.
    - `input`, `output`, `check` and `before` are shell commands.
    - `totals` has the topics in which only each key's last value counts, and `events` those in which each record does.
    - A `jobs` of None means automatic.
    - `directory` is the working directory of all commands, or None for klamm's own.
    """

    services: Mapping[str, Sequence[str]] = {}
    seed: Seed = Seed()
    input: str | None = None
    items: int = 6
    output: str | None = None
    check: str | None = None
    before: str | None = None
    dependencies: Mapping[str, tuple[str, int]] = {}
    variables: Mapping[str, str] = {}
    directory: str | None = None
    jobs: int | None = None
    port: int = 0
    registry: int | bool = False
    settings: Mapping[str, str] = {}
    engine: str = "klamm"
    ignored: Sequence[str] = ()
    totals: Sequence[str] = ()
    events: Sequence[str] = ()
    start_timeout_s: float = 60
    quiet_s: float = 1.5
    patience_s: float = 15
    outage_s: float = 5
    budget_s: float = 0
    is_quick: bool = False
    policy: Policy = Policy()
    stall_s: float | None = None
    """How long a dependency stays silent, if the user has given `--outage`."""

    @property
    def has_outside_output(self) -> bool:
        """Whether the output is somewhere else than in Kafka, so that klamm sees it only after a stop."""
        return bool(self.output or self.check)
