"""A user's tests under a hard limit of 256 descriptors, and with a forked child that exits normally."""

import os
import resource
import sys
from contextlib import ExitStack

from klamm.testing import Cluster
from klamm.testing.wire import WireClient


def test_a_forked_child_exits_through_the_with_block():
    parent = os.getpid()
    try:
        with Cluster(secure="tls") as cluster:
            if not (child := os.fork()):
                sys.exit()
            assert os.waitpid(child, 0)[1] == 0
            assert os.path.exists(cluster.client_config["ssl.ca.location"]) and cluster.topics() == []
    finally:
        if os.getpid() != parent:
            import atexit

            atexit._run_exitfuncs()  # as at its exit, but without the rest of pytest
            os._exit(0)


def test_the_cluster_has_descriptors_of_its_own():
    resource.setrlimit(resource.RLIMIT_NOFILE, (256, 256))
    with Cluster() as cluster, ExitStack() as stack:
        cluster.create_topic("t", 300)
        clients = [stack.enter_context(WireClient(cluster.bootstrap_servers, 10)) for _ in range(150)]
        assert all(client.versions() for client in clients)
