"""Printed commands work as printed, and preparing a hint changes nothing that a test can observe."""

import io
import os
import re
import signal
import subprocess
import sys
import urllib.request
from pathlib import Path
from types import SimpleNamespace

import pytest

from klamm.cli.commands import own_registry
from klamm.cli.main import main
from klamm.handover import local_nodes
from klamm.testing import Cluster, ClusterError

needs_sh = pytest.mark.skipif(os.name == "nt", reason="not applicable: the test runs sh")

AWKWARD = "it's a $dir"
SEED = {
    "schemas": [{"subject": "typed-value", "schema": '"long"'}],
    "topics": {"typed": {"value_schema": "latest", "records": [1, 2, 3, 4]}},
}


def in_shell(command, *folders):
    path = os.pathsep.join([*map(str, folders), str(Path(sys.executable).parent), os.environ["PATH"]])
    done = subprocess.run(command, shell=True, env=os.environ | {"PATH": path}, capture_output=True, text=True)
    assert done.returncode == 0, done.stderr
    return done.stdout


@needs_sh
def test_the_repair_that_startup_advises_lets_the_node_start(tmp_path):
    data = tmp_path / AWKWARD
    with Cluster(data_dir=data) as cluster:
        cluster.produce("orders", b"tea")
    (state,) = data.rglob("quorum-state")
    state.write_text("{")
    with pytest.raises(ClusterError) as refusal, Cluster(data_dir=data):
        pass
    in_shell(re.search("run `(.*)`", str(refusal.value))[1])
    with Cluster(data_dir=data) as cluster:
        assert [record.value for record in cluster.records("orders")] == [b"tea"]


@needs_sh
@pytest.mark.parametrize("folder", ["plain", AWKWARD])
def test_the_start_command_of_a_hand_over_passes_its_paths_whole(tmp_path, monkeypatch, folder):
    # Like Kafka's script, this one splits KAFKA_OPTS at spaces. Java splits JDK_JAVA_OPTIONS as xargs does.
    script = tmp_path / "kafka-server-start.sh"
    script.write_text("""#!/bin/sh\nprintf %s "$JDK_JAVA_OPTIONS" | xargs printf '%s\\n' $KAFKA_OPTS "$1"\n""")
    script.chmod(0o755)
    monkeypatch.setattr(local_nodes, "_format_arguments", lambda *_: [])
    jaas, config = f"/{folder}/jaas.conf", Path(f"/{folder}/server.properties")
    node = SimpleNamespace(config=config, settings={"java.security.auth.login.config": jaas})
    _, start = local_nodes.commands(node, SimpleNamespace(engine="kafka"), "id")
    assert set(in_shell(start, tmp_path).splitlines()) == {f"-Djava.security.auth.login.config={jaas}", str(config)}


@pytest.fixture(scope="module")
def cluster():
    with Cluster(registry=True, rest=True, seed=SEED) as cluster:
        yield cluster


def counting(cluster, *apis):
    return {api: cluster.fault("count", api=api, optional=True) for api in apis}


def test_the_own_registry_uses_up_no_fault_rule_and_is_not_in_the_request_log(cluster, monkeypatch, capsys):
    monkeypatch.setattr(own_registry, "_TIMEOUT_S", 30)
    observed = []
    for declining in [], ["--registry="]:
        cluster.reset()
        rules = counting(cluster, "ApiVersions", "Metadata", "DescribeConfigs", "ListOffsets", "SchemaRegistry")
        monkeypatch.setattr(sys, "stdin", io.TextIOWrapper(io.BytesIO(b"5\n")))
        for command in ["consume", "typed", "--from-beginning", "-n", "1"], ["produce", "typed"]:
            assert main([*command, "-b", cluster.bootstrap_servers, *declining]) == 0
        assert capsys.readouterr().out.startswith("1\n") == (not declining)
        observed.append(({api: rule.hits for api, rule in rules.items()}, [each["api"] for each in cluster.requests()]))
    with_registry, without_registry = observed
    assert with_registry == without_registry


def test_counting_the_last_records_uses_up_no_fault_rule(cluster):
    cluster.reset()
    fetches = counting(cluster, "Fetch")["Fetch"]
    assert main(["topics", "delete-records", "typed", "--before", "-3", "-b", cluster.bootstrap_servers]) == 0
    assert (fetches.hits, len(cluster.records("typed"))) == (0, 3)

    hits = []
    for position in "2", "-2":
        before = fetches.hits
        with urllib.request.urlopen(f"{cluster.rest_url}/topics/typed/records?from={position}") as response:
            assert response.status == 200
        hits.append(fetches.hits - before)
    assert hits[0] == hits[1] > 0


@needs_sh
def test_produce_gives_its_advice_and_then_dies_of_sigterm(cluster):
    command = [sys.executable, "-m", "klamm", "produce", "stopped", "-b", cluster.bootstrap_servers]
    cluster.create_topic("stopped")
    with subprocess.Popen(command, stdin=subprocess.PIPE, stderr=subprocess.PIPE, bufsize=0) as process:
        process.stdin.write(b"tea\n")
        cluster.wait(topic="stopped", records=1)
        process.terminate()
        assert process.wait(60) == -signal.SIGTERM
        assert b"--lines 2-" in process.stderr.read()
