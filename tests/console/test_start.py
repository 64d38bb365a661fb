"""`klamm start` with the console, alone and in a cluster."""

from __future__ import annotations

import subprocess
import sys
from pathlib import Path

from klamm.kproto.messages.find_coordinator import FindCoordinatorRequest, FindCoordinatorResponse
from klamm.testing.wire import WireClient
from tests.console.running import Console, running


def test_the_flag_for_other_machines_requires_a_console() -> None:
    command = [sys.executable, "-m", "klamm", "start", "--memory", "--console-remote"]
    done = subprocess.run(command, capture_output=True, text=True, check=False, timeout=60)
    assert (done.returncode, done.stderr) == (1, "klamm: --console-remote requires --console or --http\n")


def test_each_console_shows_the_whole_cluster(tmp_path: Path) -> None:
    with running(tmp_path, "--brokers", "3") as first:
        addresses = first.ready["console"].split(",")
        assert len(addresses) == 3
        last = Console({"console": addresses[-1]})
        first.post("topics", name="spread", partitions=6)
        first.post("records", topic="spread", value="{{n}}", copies=60)
        assert len(last.get("records", topic="spread")["records"]) == 60
        (row,) = last.get("topics", search="spread")["topics"]
        assert (row["records"], row["size"] > 0) == (60, True)
        page = last.get("brokers")
        assert [(node["roles"], node["state"]) for node in page["nodes"]] == [(["broker", "controller"], "up")] * 3
        assert sum(node["leaders"] for node in page["nodes"]) == page["partitions"]
        for node in page["nodes"]:
            assert node["size"] > 0
            settings = {row["name"]: row["value"] for row in last.get("broker/settings", id=node["id"])["settings"]}
            assert settings["node.id"] == str(node["id"])
        last.post("group/offsets", group="g", topic="spread", to="earliest")
        assert first.get("group", id="g")["lag"] == 60
        with WireClient(first.ready["bootstrap_servers"].split(",")[0], client_id="elsewhere") as client:
            client.ask_newest(FindCoordinatorRequest(coordinator_keys=["g"]), FindCoordinatorResponse)
            clients = [row["client"] for row in last.get("connections", search="elsewhere")["connections"]]
        assert clients == ["elsewhere"]
