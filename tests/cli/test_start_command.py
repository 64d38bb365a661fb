"""`klamm start`, `format` and `version` as processes: output, exit status, signals, files."""

from __future__ import annotations

import json
import os
import signal
import subprocess
from pathlib import Path

import pytest

from klamm.kproto.messages.create_topics import CreateTopicsRequest, CreateTopicsResponse
from klamm.metadata.snapshot_file import decode_snapshot
from klamm.testing import Cluster
from klamm.testing.wire import WireClient
from tests.cli.commands import KLAMM, QUICK, clean_environment, run_here, started
from tests.testing.test_combinations import feature_levels


@pytest.mark.parametrize("name", ["SIGTERM", "SIGINT", "SIGHUP"])
@pytest.mark.posix("a test cannot send Ctrl-C to one child")
def test_it_has_its_directory_and_port_alone_and_stops_cleanly(tmp_path: Path, name: str) -> None:
    number = getattr(signal, name)
    if signal.getsignal(number) == signal.SIG_IGN and name == "SIGHUP":
        pytest.skip("not applicable: klamm ignores SIGHUP under nohup")
    with started(tmp_path, "--data-dir", "d") as (process, ready):
        row = {"id": 1, "pid": process.pid, "address": ready["bootstrap_servers"], "roles": ["broker", "controller"]}
        assert ready["nodes"] == [row]
        WireClient(ready["bootstrap_servers"]).close()
        port = ready["bootstrap_servers"].rpartition(":")[2]
        for words, arguments in (("in use", ["0", "--data-dir", f"{tmp_path}/d"]), (port, [port, "--memory"])):
            second = run_here("start", "--port", *arguments)
            assert second.returncode == 1 and words in second.stderr and "Traceback" not in second.stderr
        process.send_signal(number)
        assert process.wait(20) == 0
        said = process.stderr.read()
    assert ready["bootstrap_servers"] in said
    assert "Traceback" not in said
    assert json.loads((tmp_path / "d/.kafka_cleanshutdown").read_text())["version"] == 0


def test_topics_outlive_a_kill(tmp_path: Path) -> None:
    cluster_id = None
    for round_ in range(2):
        with started(tmp_path, "--data-dir", "d") as (process, ready):
            topic = CreateTopicsRequest.CreatableTopic(
                name=f"t{round_}", num_partitions=2, replication_factor=1, assignments=[], configs=[]
            )
            with WireClient(ready["bootstrap_servers"]) as client:
                (result,) = client.ask(CreateTopicsRequest(topics=[topic]), 7, CreateTopicsResponse).topics
                assert result.error_code == 0
                if round_:
                    again = CreateTopicsRequest.CreatableTopic(
                        name="t0", num_partitions=1, replication_factor=1, assignments=[], configs=[]
                    )
                    (result,) = client.ask(CreateTopicsRequest(topics=[again]), 7, CreateTopicsResponse).topics
                    assert result.error_code == 36
            process.kill()
            process.wait()
        found = (tmp_path / "d/meta.properties").read_text()
        line = next(row for row in found.splitlines() if row.startswith("cluster.id="))
        assert cluster_id in (None, line)
        cluster_id = line


@pytest.mark.parametrize(
    ("arguments", "words"),
    [
        (["--override", "num.partition=3"], ["num.partition", "did you mean num.partitions"]),
        (["--override", "num.partitions=many"], ["num.partitions", "'many'", "integer"]),
        (["--override", "num.partitions"], ["key=value"]),
        (["--config", "/no/such/file"], ["/no/such/file"]),
        (["--override", "listeners=NONSENSE"], ["listeners"]),
        pytest.param(["--data-dir", "/proc/nothing"], ["/proc/nothing"], marks=pytest.mark.posix("it has no /proc")),
        (["--brokers", "0"], ["--brokers", "at least one"]),
        (["--brokers", "3", "--override", "node.id=4"], ["node.id", "klamm chooses it"]),
        (["--controllers", "3"], ["--brokers"]),
        (["a.properties", "--config", "b.properties"], ["a.properties", "b.properties"]),
        (["--spec", os.devnull], ["--spec", "line 1"]),
        (["--brokers", "3", "--feature", "share.version=9"], ["share.version=9"]),
    ],
)
def test_what_is_wrong_is_told_by_name(arguments, words, tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    failed = run_here("start", *arguments)
    assert list(tmp_path.iterdir()) == []
    assert failed.returncode == 1
    assert all(word in failed.stderr for word in words), failed.stderr
    assert "Traceback" not in failed.stderr
    assert len(failed.stderr.splitlines()) == 1


def test_a_fault_rule_that_can_never_match_is_refused() -> None:
    refused = run_here("start", "--memory", "--port", "0", "--fault", "api=Fetch,group=g,do=drop")
    assert refused.returncode == 1 and "can never match: no Fetch request names a group" in refused.stderr


def test_a_second_seed_is_refused() -> None:
    refused = run_here("start", "--seed", "a.toml", "--seed", "b.toml")
    assert refused.returncode == 2 and "'a.toml' would be ignored" in refused.stderr


def test_memory_with_a_data_directory_is_refused(tmp_path: Path) -> None:
    refused = run_here("start", "--memory", "--data-dir", str(tmp_path / "d"))
    assert (refused.returncode, list(tmp_path.iterdir())) == (1, [])
    assert "--memory cannot be combined with --data-dir" in refused.stderr


def test_the_sources_of_settings_and_the_log_as_json(tmp_path: Path) -> None:
    (tmp_path / "server.properties").write_text("num.partitions=3\nlog.retention.hours=5\n")
    with started(
        tmp_path,
        "--memory",
        "server.properties",
        "--log-format",
        "json",
        "--override",
        "log.retention.hours=7",
        KAFKA_NUM_PARTITIONS="4",
    ) as (process, ready):
        from klamm.kproto.messages.describe_configs import DescribeConfigsRequest, DescribeConfigsResponse

        asked = DescribeConfigsRequest.DescribeConfigsResource(
            resource_type=4, resource_name="1", configuration_keys=["num.partitions", "log.retention.hours"]
        )
        with WireClient(ready["bootstrap_servers"]) as client:
            response = client.ask(DescribeConfigsRequest(resources=[asked]), 4, DescribeConfigsResponse)
        found = {entry.name: (entry.value, entry.config_source) for entry in response.results[0].configs}
        assert found == {"num.partitions": ("4", 4), "log.retention.hours": ("7", 4)}
        assert not (tmp_path / "klamm-data").exists()
        process.terminate()
        process.wait(20)
        lines = [json.loads(line) for line in process.stderr.read().splitlines()]
    assert {"time", "level", "logger", "message"} <= set(lines[0])


def test_format(tmp_path: Path) -> None:
    directory, cluster_id = str(tmp_path / "d"), "MkU3OEVBNTcwNTJENDM2Qg"
    formatted = run_here("format", "--data-dir", directory, "--cluster-id", cluster_id)
    assert formatted.returncode == 0, formatted.stderr
    assert f"cluster.id={cluster_id}" in (tmp_path / "d/meta.properties").read_text()
    again = run_here("format", "--data-dir", directory)
    assert again.returncode == 1
    assert cluster_id in again.stdout
    assert run_here("format", "--data-dir", directory, "--ignore-formatted").returncode == 0
    with Cluster(data_dir=directory):
        assert f"cluster.id={cluster_id}" in (tmp_path / "d/meta.properties").read_text()
    for bad in (["--cluster-id", "x"], ["--feature", "metadata.version"], ["--feature", "nonsense.version=1"]):
        failed = run_here("format", "--data-dir", str(tmp_path / "other"), *bad)
        assert failed.returncode == 1
        assert "Traceback" not in failed.stderr


def test_format_at_an_older_release(tmp_path: Path) -> None:
    done = run_here(
        "format", "--data-dir", str(tmp_path / "d"), "--release-version", "4.1", "--feature", "share.version=1"
    )
    assert done.returncode == 0, done.stderr
    file = tmp_path / "d/bootstrap.checkpoint"
    levels = {r.name: r.feature_level for r in decode_snapshot(file.read_bytes(), "b").records}  # type: ignore[attr-defined]
    assert levels == {
        "metadata.version": 27,
        "eligible.leader.replicas.version": 1,
        "group.version": 1,
        "share.version": 1,
        "transaction.version": 2,
    }
    for bad, what in (
        (["--release-version", "3.9"], "metadata.version=21 is not supported; choose 22 to 33"),
        (["--release-version", "5.0"], "unknown metadata.version 5.0"),
        (["--release-version", "4.1", "--feature", "metadata.version=27"], "remove --feature"),
    ):
        failed = run_here("format", "--data-dir", str(tmp_path / "e"), *bad)
        assert failed.returncode == 1
        assert what in failed.stderr and len(failed.stderr.splitlines()) == 1


@pytest.mark.parametrize(
    ("option", "roles"),
    [("--standalone", "broker"), ("--standalone", "controller"), ("--initial-controllers=1@a:1:x", "controller")],
)
def test_format_refuses_voters_that_would_not_count(tmp_path: Path, option: str, roles: str) -> None:
    refused = run_here(
        "format", "--data-dir", str(tmp_path), option,
        KAFKA_PROCESS_ROLES=roles, KAFKA_NODE_ID="3" if roles == "broker" else "1",
        KAFKA_LISTENERS="PLAINTEXT://:1" if roles == "broker" else "CONTROLLER://:1",
        KAFKA_CONTROLLER_LISTENER_NAMES="CONTROLLER", KAFKA_CONTROLLER_QUORUM_VOTERS="1@a:1,2@b:1",
    )  # fmt: skip
    assert refused.stderr.startswith(f"klamm: {option.partition('=')[0]} ")
    assert list(tmp_path.iterdir()) == []


def test_format_as_one_of_three_controllers(tmp_path: Path) -> None:
    ids = ("JEXY6aqzQY-32P5TStzaFg", "MvDxzVmcRsaTz33bUuRU6A", "07R5amHmR32VDA6jHkGbTA")
    voters = ",".join(f"{number}@127.0.0.1:909{number}:{ids[number - 1]}" for number in (1, 2, 3))
    arguments = ["format", "--data-dir", str(tmp_path / "d"), "--override", "node.id=2"]
    stranger = run_here(*arguments[:-1], "node.id=4", "--initial-controllers", voters)
    assert stranger.returncode == 1
    assert "node 4" in stranger.stderr
    done = run_here(*arguments, "--initial-controllers", voters)
    assert done.returncode == 0, done.stderr
    assert f"directory.id={ids[1]}" in (tmp_path / "d/meta.properties").read_text()
    assert (tmp_path / "d/__cluster_metadata-0/00000000000000000000-0000000000.checkpoint").exists()
    for wrong in ("1@127.0.0.1:9091", f"{voters},{voters}", "one@h:1:" + ids[0]):
        failed = run_here("format", "--data-dir", str(tmp_path / "e"), "--initial-controllers", wrong)
        assert failed.returncode == 1
        assert len(failed.stderr.splitlines()) == 1, failed.stderr
    assert run_here("format", "--data-dir", str(tmp_path / "f"), "--no-initial-controllers").returncode == 0
    (first,) = (tmp_path / "f/__cluster_metadata-0").glob("*.checkpoint")
    assert decode_snapshot(first.read_bytes(), "f").voters is None


@pytest.mark.posix("a test cannot send Ctrl-C to one child")
def test_a_cluster_of_one_process(tmp_path: Path) -> None:
    with started(tmp_path, "--data-dir", "d", "--brokers", "1") as (process, ready):
        (row,) = ready["nodes"]
        assert row["pid"] != process.pid
        assert row["address"] == ready["bootstrap_servers"]
        WireClient(ready["bootstrap_servers"]).close()
        process.send_signal(signal.SIGINT)
        assert process.wait(20) == 0
        said = process.stderr.read().splitlines()
    assert said
    assert all(line.startswith("node-1 | ") for line in said)
    assert (tmp_path / "d/node-1/data/.kafka_cleanshutdown").exists()
    with Cluster(data_dir=tmp_path / "d") as again:
        assert again.topics() == []
    single = run_here("start", "--port", "0", "--data-dir", str(tmp_path / "d"))
    assert single.returncode == 1
    assert "node-1" in single.stderr


@pytest.mark.posix("a test cannot send Ctrl-C to one child")
def test_a_cluster_from_a_spec_in_memory_leaves_no_file(tmp_path: Path) -> None:
    environment = {"TMPDIR": str(tmp_path / "tmp")}
    (tmp_path / "tmp").mkdir()
    spec = {"brokers": 5, "memory": True, "registry": 0, "release_version": "4.1", "features": {"share.version": 1}}
    (tmp_path / "tmp/spec.json").write_text(json.dumps(spec))
    with started(tmp_path, "--spec", "tmp/spec.json", "--brokers", "1", **environment) as (process, ready):
        (tmp_path / "tmp/spec.json").unlink()
        assert len(ready["nodes"]) == 1 and ready["registry"].startswith("http://127.0.0.1:")
        assert {"metadata.version": 27, "share.version": 1}.items() <= feature_levels(
            ready["bootstrap_servers"]
        ).items()
        process.terminate()
        assert process.wait(20) == 0
    assert list((tmp_path / "tmp").iterdir()) == []
    assert [path.name for path in tmp_path.iterdir()] == ["tmp"]


def test_version_and_help() -> None:
    versions = json.loads(run_here("version", "--json").stdout)
    assert versions["kafka"] == "4.4" and run_here("version").stdout.startswith(f"klamm {versions['klamm']} ")
    top = run_here("--help").stdout
    assert all(command in top for command in ("start", "format", "cluster", "kproto", "version"))
    assert "--ready-file" in run_here("start", "--help").stdout
    assert run_here("nonsense").returncode == 2


@pytest.mark.posix("a name has no backslash")
def test_a_cluster_in_an_odd_folder_with_modules_of_the_user_and_secrets_of_a_provider(tmp_path: Path) -> None:
    tmp_path = tmp_path / "Example, Inc \\ ${x} Bücher"
    tmp_path.mkdir()
    for name in ("queue", "json", "asyncio"):
        (tmp_path / f"{name}.py").write_text("raise SystemExit('the module of the user')")
    (tmp_path / "given.properties").write_text(
        "config.providers=env\n"
        "config.providers.env.class=org.apache.kafka.common.config.provider.EnvVarConfigProvider\n"
        "delegation.token.secret.key=${env:KEY}\nnum.partitions=${env:COUNT}\n"
    )
    with started(tmp_path, "--brokers", "1", "--config", "given.properties", KEY="hush", COUNT="7") as (_, ready):
        topic = CreateTopicsRequest.CreatableTopic(name="t", num_partitions=-1, replication_factor=-1)
        with WireClient(ready["bootstrap_servers"]) as client:
            assert (
                client.ask(CreateTopicsRequest(topics=[topic]), 7, CreateTopicsResponse).topics[0].num_partitions == 7
            )
    assert list(tmp_path.parent.rglob("meta.properties")) == [tmp_path / "klamm-data/node-1/data/meta.properties"]
    written = tmp_path / "klamm-data/node-1/server.properties"
    assert "delegation.token.secret.key=${env:KEY}\n" in written.read_text()
    assert written.stat().st_mode & 0o077 == 0


@pytest.mark.parametrize("options", [[], ["--brokers", "2"]], ids=["one node", "cluster"])
def test_a_refused_second_klamm_leaves_the_ready_file_of_the_first(tmp_path: Path, options: list[str]) -> None:
    ready = tmp_path / "ready.json"
    with started(tmp_path, *options):
        before = ready.read_bytes()
        command = [*KLAMM, "start", "--port", "0", "--ready-file", str(ready), *options]
        second = subprocess.run(command, cwd=tmp_path, env=clean_environment(**QUICK), capture_output=True, check=False)
        assert second.returncode == 1, second.stderr
        assert ready.read_bytes() == before
