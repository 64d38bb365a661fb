"""Runs klamm with an injected bug that the kit must detect: `python -m compat.kit.injected_bugs BUG start ...`.

The bugs are in `bug_list.py`. They are patched into this process, so klamm itself has no code for them.
"""

from __future__ import annotations

import sys
from collections.abc import Mapping, Sequence
from typing import Final

from compat.harness.providers import PlainKlamm
from compat.kit.bug_list import BUGS, FAULTS
from klamm import native
from klamm.cli.main import main as klamm_main

NO_BUG: Final = "none"
"""The bug name that injects no bug, for a control run.

Injecting a bug also disables klamm's fast paths, which could bypass the patch. The control run disables them too, so
that the bug is the only difference between the runs.
"""


class BuggyKlamm(PlainKlamm):
    """A klamm process with one injected bug. `bug` is a key of `FAULTS` or `BUGS`."""

    def __init__(self, bug: str, overrides: Mapping[str, str]) -> None:
        super().__init__(overrides)
        self._bug = bug

    def _command(self) -> Sequence[str]:
        python, _, _, *rest = super()._command()
        return [python, "-m", "compat.kit.injected_bugs", self._bug, *rest]


def inject(name: str) -> None:
    """Patch a bug into klamm. Call this before the broker starts, because the broker caches its handlers."""
    _disable_fast_paths()
    if name != NO_BUG:
        (FAULTS[name] if name in FAULTS else BUGS[name]).patch()


def _disable_fast_paths() -> None:
    """Send every Produce and Fetch request through its handler's `handle`, so that none bypasses a patch."""
    vars(native)["IS_ON"] = False


if __name__ == "__main__":
    inject(sys.argv[1])
    sys.exit(klamm_main(sys.argv[2:]))
