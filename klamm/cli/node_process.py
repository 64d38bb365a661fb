"""The process of one node that a supervisor runs, and its successors after restarts."""

from __future__ import annotations

import asyncio
import contextlib
import os
import signal
from typing import TYPE_CHECKING, Final

if TYPE_CHECKING:
    from klamm.launch.directories import ClusterNode

READY_FILE: Final = "ready.json"
LEAVE: Final = signal.SIGUSR1
"""The signal after which a node hands over its partitions, then removes its ready file."""
RESTART_DELAY_S: Final = 0.5
RESTART_DELAY_MAX_S: Final = 30.0


class NodeProcess:
    """`is_restarting`: it was asked to stop and is started again at once. `has_ended`: it is not started again."""

    def __init__(self, node: ClusterNode) -> None:
        self.node = node
        self.node_id = node.node.node_id
        self.name = f"node-{self.node_id}"
        self.ready_file = os.path.join(node.directory, READY_FILE)
        self.process: asyncio.subprocess.Process | None = None
        self.is_ready = False
        self.is_restarting = False
        self.has_ended = False
        self.short_runs = 0
        """How often in a row it ended soon after its start."""

    @property
    def is_running(self) -> bool:
        return self.process is not None and self.process.returncode is None

    @property
    def restart_delay_s(self) -> float:
        return min(RESTART_DELAY_S * 2.0**self.short_runs, RESTART_DELAY_MAX_S)

    def clear_ready(self) -> None:
        """Remove the ready file."""
        self.is_ready = False
        with contextlib.suppress(FileNotFoundError):
            os.remove(self.ready_file)

    def send(self, signal_number: int) -> None:
        """Send a signal if the process is running."""
        if self.process is not None and self.is_running:
            # Not `send_signal`: it polls the process first, and then the event loop never gets the exit status.
            with contextlib.suppress(ProcessLookupError):
                os.kill(self.process.pid, signal_number)
