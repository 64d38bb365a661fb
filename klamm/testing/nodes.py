"""`ClusterNode`: a test's handle for one node of its cluster."""

from __future__ import annotations

import contextlib
import os
from collections.abc import Mapping
from typing import TYPE_CHECKING, Final, NoReturn

from klamm import testing
from klamm.control.errors import NOT_OFFERED, ClusterError, ControlError
from klamm.system import real_time
from klamm.testing import fake_files
from klamm.testing.cluster_thread import ClusterThread, NodeStatus

if TYPE_CHECKING:
    from klamm.client.blocking import Client
    from klamm.testing.cluster_process import ClusterProcess

TIMEOUT_S: Final = 30.0
"""The timeout of the requests that `Cluster` itself sends, and the default for a predicate on Apache Kafka."""
_CLIENT_ID: Final = "klamm-node-test"
"""The client id of the requests that `Cluster` itself sends.

The broker treats requests with this id as its own, and so applies no fault rules to them.
"""


class ClusterNode:
    """One node of a running cluster, as found in `Cluster.nodes`. It keeps its ports and its data across restarts.

    Example:
        ```python
        node = cluster.nodes[cluster.leader("orders")]
        node.kill()
        node.start()
        ```
    """

    def __init__(self, host: ClusterThread | ClusterProcess, node: NodeStatus) -> None:
        self.node_id = node.serving.node_id
        self.roles = tuple(node.plan.roles)
        """The node's roles: "broker", "controller", or both."""
        self._host, self._owner = host, os.getpid()

    @property
    def _node(self) -> NodeStatus:
        return self._host.nodes()[self.node_id]

    @property
    def bootstrap_servers(self) -> str:
        """The address of this node: "host:port"."""
        return self._node.serving.address

    @property
    def urls(self) -> Mapping[str, str]:
        """The URLs of the node's HTTP services, by name: "registry", "rest", "metrics" and "console"."""
        return self._node.serving.urls

    @property
    def pid(self) -> int:
        """The id of the process that runs the node."""
        if not self._node.serving.pid:
            refuse_on_kafka("pid is not offered with Kafka in a container: choose the provider jars")
        return self._node.serving.pid

    @property
    def is_running(self) -> bool:
        return self._node.is_running

    def _connect(self) -> Client:
        """Return a super user client for this node. Raises ClusterError if another cluster answers at its address."""
        from klamm.client.blocking import Client
        from klamm.server.security.node_secret import node_login, secret_from

        status = self._node
        plan, serving = status.plan, status.serving
        login = node_login(secret_from(plan.environ)) if plan.address_for_nodes else None
        with contextlib.ExitStack() as on_error:
            address = plan.address_for_nodes or serving.address
            client = on_error.enter_context(
                Client([address], real_time, timeout_s=TIMEOUT_S, client_id=_CLIENT_ID, login=login)
            )
            if (other := client.metadata().cluster_id) != serving.cluster_id:
                raise ClusterError(f"{serving.address} belongs to another cluster, {other}; it was not changed")
            on_error.pop_all()
        return client

    def start(self) -> None:
        """Start the node after `stop` or `kill`, and wait until it serves. Raises ClusterError if it is running.

        No node can serve without a majority of the controllers. In that case the node keeps starting in the background,
        and the call that completes the majority waits for it.
        """
        self._check(is_running=False)
        with real_files(self._host):
            self._host.start_node(self.node_id)

    def stop(self) -> None:
        """Stop the node cleanly, like SIGTERM: other brokers take over first.

        Raises ClusterError if it is not running.
        """
        self._check(is_running=True)
        with real_files(self._host):
            self._host.stop_node(self.node_id)

    def kill(self) -> None:
        """Stop the node immediately, like SIGKILL. Raises ClusterError if it is not running."""
        self._check(is_running=True)
        self._host.kill_node(self.node_id)

    def restart(self) -> None:
        """Stop the node cleanly, and start it again."""
        self.stop()
        self.start()

    def _check(self, *, is_running: bool) -> None:
        if os.getpid() != self._owner:
            raise ClusterError(f"only the process that started the cluster can stop and start node {self.node_id}")
        if self.is_running is not is_running:
            state = "already running" if self.is_running else "not running: call start() first"
            raise ClusterError(f"node {self.node_id} is {state}")


def skip(reason: str) -> None:
    """Skip the current test, if it runs under pytest."""
    for watcher in testing.hook.watchers:
        watcher.lacks(reason)


def refuse_on_kafka(reason: str) -> NoReturn:
    skip(reason)
    raise ControlError(NOT_OFFERED, reason)


def real_files(host: ClusterThread | ClusterProcess) -> contextlib.AbstractContextManager[None]:
    """Pause pyfakefs during a block in which the cluster's thread uses files or starts processes through the standard
    library.
    """
    return fake_files.paused() if isinstance(host, ClusterThread) else contextlib.nullcontext()
