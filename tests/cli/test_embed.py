"""`klamm embed`, as the packages of clients/ use it."""

import json
import os
import subprocess
import sys
import urllib.error
import urllib.request
from contextlib import contextmanager
from pathlib import Path

import pytest
from confluent_kafka import Producer

from klamm import __version__
from klamm.cli.main import main
from tests.cli.http_calls import control


@contextmanager
def embedded(line, **variables):
    pipes = dict.fromkeys(("stdin", "stdout", "stderr"), subprocess.PIPE)
    with subprocess.Popen([sys.executable, "-m", "klamm", "embed"], env=os.environ | variables, **pipes) as process:
        process.stdin.write(line.encode() + b"\n")
        process.stdin.flush()
        yield process, json.loads(process.stdout.readline())


def test_a_protected_cluster_has_controls_for_its_program_alone(capsys):
    options = {"brokers": 3, "secure": "tls,scram,acl", "topics": ["orders"], "registry": True}
    with embedded(json.dumps(options), KAFKA_NO_SUCH_SETTING="1") as (process, ready):
        producer = Producer(ready["client_config"])
        producer.produce("orders", b"tea")
        assert producer.flush(30) == 0
        del producer
        assert [record["value"] for record in control(ready["control"], "records", topic="orders")] == ["tea"]
        assert {node["pid"] for node in ready["nodes"]} == {ready["nodes"][0]["pid"]} and len(ready["nodes"]) == 3
        assert ready["version"] == __version__
        assert ":8081" not in ready["registry"]
        store = Path(ready["client_properties"]["ssl.truststore.location"])
        assert store.is_file()
        for url in ready["control"].rpartition("/")[0], ready["control"][:-1]:
            with pytest.raises(urllib.error.HTTPError, match="403") as refusal:
                control(url, "reset")
            refusal.value.close()
        assert main(["control", "--url", ready["control"], "node", "kill", "--id", "2"]) == 0
        assert "not running: 2" in control(ready["control"], "report")["text"]
        assert process.communicate()[0] == b"" and process.returncode == 0
    assert not store.exists()


def test_warnings_of_the_start_are_printed():
    with embedded('{"brokers": 1, "settings": {"zookeeper.connect": "zk:2181"}}') as (process, ready):
        assert ready["client_properties"] == {"bootstrap.servers": ready["bootstrap_servers"]}
        assert b"zookeeper.connect" in process.communicate()[1]


@pytest.mark.parametrize(
    ("line", "cause"),
    [
        ("", "must be a JSON object"),
        ('{"broker": 3}', "unknown key 'broker'"),
        ('{"memory": true, "data_dir": "d"}', "memory cannot be combined with data_dir"),
        ('{"settings": {"num.partition": 3}}', "num.partitions"),
    ],
)
def test_an_error_is_the_line(line, cause):
    with embedded(line) as (process, ready):
        assert ready["version"] == __version__ and cause in ready["error"]
        assert process.wait() == 1 and process.stderr.read() == b""


def test_an_error_has_details():
    with embedded('{"broker": 3}') as (_, failure):
        assert failure["unknown_option"] == "broker" and failure["options"][:2] == ["brokers", "controllers"]
    with embedded('{"settings": {"no.such": 1}}') as (_, failure):
        assert failure["reason"].startswith("no.such: unknown")
        assert failure["error"] == f"the cluster did not start: {failure['reason']}"


@pytest.mark.parametrize(("flags", "is_in_request"), [([], False), (["--shared"], False), (["--shared"], True)])
@pytest.mark.parametrize(("limit", "is_killed"), [("", True), ("60000", False)])
def test_the_program_can_allow_a_longer_stop(tmp_path, flags, is_in_request, limit, is_killed):
    impatient = "import klamm.testing.cluster_thread as t; t.STOP_S = 0; import klamm.cli.main as m; "
    impatient += "raise SystemExit(m.main())"
    options, variables = {"data_dir": str(tmp_path)}, {"KLAMM_STOP_TIMEOUT_MS": limit}
    request = {"id": 1, "start": options, "environment": variables if is_in_request else {}} if flags else options
    pipes = dict.fromkeys(("stdin", "stdout", "stderr"), subprocess.PIPE)
    env = os.environ | ({} if is_in_request else variables)
    with subprocess.Popen([sys.executable, "-c", impatient, "embed", *flags], env=env, text=True, **pipes) as process:
        print(json.dumps(request), file=process.stdin, flush=True)
        assert "control" in [process.stdout.readline() for _ in range(1 + len(flags))][-1]
        process.communicate()
    assert (not any(tmp_path.rglob(".kafka_cleanshutdown"))) == is_killed
    assert process.returncode == 0


def test_an_invalid_stop_timeout_is_an_error():
    with embedded("{}", KLAMM_STOP_TIMEOUT_MS="1m") as (_, failure):
        assert failure["error"] == "KLAMM_STOP_TIMEOUT_MS must be a whole number of milliseconds, not '1m'"
