"""How a cluster runs: the interface of `ThreadRunner` and `ChildRunner`, and their error."""

from __future__ import annotations

from typing import TYPE_CHECKING, Protocol

if TYPE_CHECKING:
    from klamm.client.wire_client import WireClient


class ClusterError(RuntimeError):
    """The cluster could not be started, or is not running."""


class Runner(Protocol):
    """Runs the nodes of a cluster."""

    @property
    def cluster_id(self) -> str:
        """The cluster's id, after `start`."""
        ...

    def start(self) -> dict[int, str]:
        """Start all brokers and wait until they serve. Returns their addresses by node id."""
        ...

    def stop(self) -> None:
        """Stop everything and remove temporary data."""
        ...

    def connect(self, node_id: int) -> WireClient | None:
        """A connection to a node's listener for other nodes. None if it has only the one for clients."""
        ...

    def is_running(self, node_id: int) -> bool: ...

    def start_node(self, node_id: int) -> None: ...

    def stop_node(self, node_id: int) -> None: ...

    def kill_node(self, node_id: int) -> None: ...
