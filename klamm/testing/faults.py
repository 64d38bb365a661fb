"""The handle of a fault rule in a test."""

from __future__ import annotations

from typing import TYPE_CHECKING

if TYPE_CHECKING:
    from klamm.testing.controls import Controls


class Fault:
    """A rule that `Cluster.fault` has added."""

    def __init__(self, controls: Controls, rule_id: int) -> None:
        self._controls, self.id = controls, rule_id
