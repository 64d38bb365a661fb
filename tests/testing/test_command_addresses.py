"""A command that starts after a failure gets addresses that work."""

import sys

from klamm.testing import Cluster

PROGRAM = """
import os, sys, urllib.request
urllib.request.urlopen(os.environ["SCHEMA_REGISTRY_URL"] + "/subjects", timeout=30).close()
assert sys.argv[1] == os.environ["KAFKA_BOOTSTRAP_SERVERS"] == os.environ["OWN"]
print(sys.argv[1])
"""


def test_after_a_kill_and_a_relocation():
    with Cluster(brokers=2, controllers=1, registry=True) as cluster:
        cluster.wait(in_sync=True, topic="_schemas", timeout=60)
        cluster.node(1, "stop")
        command = [sys.executable, "-c", PROGRAM, "{bootstrap_servers}"]
        application = cluster.run(command, env={"OWN": "{bootstrap_servers}"})
        application.wait(60)
        cluster.node(1, "start")
        before = cluster.bootstrap_servers
        cluster.node(2, "relocate")
        application.restart()
        application.wait(60)
        assert application.output.split() == [cluster.bootstrap_servers] != [before]
