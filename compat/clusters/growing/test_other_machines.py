"""Tests a cluster in which each node has its own network namespace and host name, and listens on all interfaces.

Other tests would miss a node that wrongly advertises localhost, because all their nodes share that address.
"""

from __future__ import annotations

import json
import os
import subprocess
import sys
from contextlib import ExitStack
from pathlib import Path

import pytest

from compat.chaos.partitions.network import Network
from compat.harness.targets import CLUSTER_ID
from compat.harness.waiting import wait_until

ROLES = {1: "controller", 2: "broker", 3: "broker,controller"}
LISTENERS = {"broker": "PLAINTEXT://:9092", "controller": "CONTROLLER://:9093"}
AS_MACHINE = 'hostname "$1" && mount --bind "$2" /etc/hosts && shift 2 && exec "$@"'
"""It runs in new UTS and mount namespaces, so the real host name and /etc/hosts do not change."""


def settings_of(node_id: int, folder: Path) -> str:
    settings = {
        "node.id": node_id,
        "process.roles": ROLES[node_id],
        "listeners": ",".join(LISTENERS[role] for role in ROLES[node_id].split(",")),
        "controller.listener.names": "CONTROLLER",
        "controller.quorum.bootstrap.servers": "machine-1:9093",
        "controller.quorum.auto.join.enable": "controller" in ROLES[node_id],
        "log.dirs": folder / f"data-{node_id}",
    }
    return "".join(f"{name}={value}\n" for name, value in settings.items())


@pytest.mark.skipif(
    sys.platform != "linux" or os.geteuid() != 0, reason="not applicable: network namespaces need root on Linux"
)
@pytest.mark.needs("ip", "unshare", "mount", "hostname")
def test_nodes_find_each_other_by_the_names_of_their_machines(tmp_path: Path) -> None:
    with Network(list(ROLES)) as network, ExitStack() as nodes:
        hosts = tmp_path / "hosts"
        hosts.write_text("127.0.0.1 localhost\n" + "".join(f"{network.place(n).host} machine-{n}\n" for n in ROLES))

        def on(node_id: int, *arguments: str) -> list[str]:
            isolated = ["ip", "netns", "exec", network.place(node_id).namespace, "unshare", "--uts", "--mount"]
            named = ["sh", "-c", AS_MACHINE, "sh", f"machine-{node_id}", str(hosts)]
            return [*isolated, *named, sys.executable, "-m", "klamm", *arguments]

        def klamm(*arguments: str, text: str = "") -> str:
            """Run a client on the machine that has no broker."""
            command = on(1, *arguments, "-b", "machine-2:9092")
            done = subprocess.run(command, input=text, capture_output=True, text=True, timeout=90, check=False)
            assert done.returncode == 0, done.stdout + done.stderr
            return done.stdout

        for node_id in ROLES:
            file = tmp_path / f"{node_id}.properties"
            file.write_text(settings_of(node_id, tmp_path))
            voters = "--standalone" if node_id == 1 else "--no-initial-controllers"
            subprocess.run(
                on(node_id, "format", "--config", str(file), f"--cluster-id={CLUSTER_ID}", voters), check=True
            )
            node = nodes.enter_context(subprocess.Popen(on(node_id, "start", str(file))))
            nodes.callback(node.kill)

        klamm("ready", "--brokers", "2", "--timeout", "60")
        klamm("topics", "create", "orders", "--partitions", "2", "--replication-factor", "2")
        klamm("produce", "orders", text="tea\ncake\n")
        assert sorted(klamm("consume", "orders", "--from-beginning", "--exit").split()) == ["cake", "tea"]

        def status() -> dict[int, str]:
            found = json.loads(klamm("cluster", "status", "--json"))
            is_complete = len(found["quorum"]["voters"]) == 2
            return {node["node_id"]: node["address"] for node in found["nodes"]} if is_complete else {}

        reached = f"{network.place(2).host}:9092"  # the broker that responds names the address that the client has used
        assert wait_until(status, "a second voter") == {1: "machine-1:9093", 2: reached, 3: "machine-3:9092"}
