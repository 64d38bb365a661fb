"""A node of a supervisor, as a rolling restart sees it."""

from __future__ import annotations

from types import SimpleNamespace

from klamm.launch.child import NodeProcess as Child
from klamm.system.processes import ChildProcess


class NodeProcess:
    """`is_restarting`: it was asked to stop and is started again at once. `has_ended`: it is not started again."""

    def __init__(self, child: Child) -> None:
        self.child, self.node_id, self.name = child, child.plan.node_id, child.name
        self.node = SimpleNamespace(node=child.plan)
        self.is_restarting = self.has_ended = False

    @property
    def is_ready(self) -> bool:
        return self.child.is_ready

    @property
    def process(self) -> ChildProcess | None:
        return self.child.process

    def send(self, _: int) -> None:
        """Ask it to stop, over its pipe."""
        if self.process is not None:
            self.process.send("stop")
