"""kafka-console-share-consumer, kafka-share-groups, kafka-leader-election and group configs, without a JVM.

`compat/features/kafka_tools/test_share_tools.py` compares their output with Kafka's tools on a single broker.
"""

from __future__ import annotations

import signal
import subprocess
import sys
from collections.abc import Iterator
from pathlib import Path

import pytest

from compat.features.commands.in_process import Done, klamm
from compat.features.commands.other_clients import write_transaction
from compat.harness.waiting import wait_until
from klamm.testing import Cluster

CONSUMER = "kafka-console-share-consumer"
LONG = "org.apache.kafka.common.serialization.LongDeserializer"


@pytest.fixture(scope="module")
def cluster() -> Iterator[Cluster]:
    with Cluster() as running:
        yield running


def tool(cluster: Cluster, line: str, stdin: str = "") -> Done:
    return klamm(*line.split(), "--bootstrap-server", cluster.bootstrap_servers, stdin=stdin)


def fill(cluster: Cluster, name: str, values: list[str], assignment: str = "1") -> None:
    """Create a topic with the values in each partition, and let the group of that name start at its beginning."""
    assert tool(cluster, f"kafka-topics --create --topic {name} --replica-assignment {assignment}").status == 0
    for index in range(assignment.count(",") + 1):
        assert tool(cluster, f"produce {name} --partition {index}", "\n".join(values)).status == 0
    start = f"kafka-configs --alter --group {name} --add-config share.auto.offset.reset=earliest"
    assert tool(cluster, start).out == f"Completed updating config for group {name}.\n"


def lags(cluster: Cluster, group: str) -> list[str]:
    table = tool(cluster, f"kafka-share-groups --describe --group {group}").out
    return [row.split()[-1] for row in table.splitlines()[2:]]


@pytest.mark.parametrize(("option", "rest"), [("", "c"), ("--reject", "c"), ("--release", "a b c")])
def test_only_printed_records_are_acknowledged(cluster: Cluster, option: str, rest: str) -> None:
    name = f"outcome{option}"
    fill(cluster, name, ["a", "b", "c"])
    read = f"{CONSUMER} --topic {name} --group {name}"
    assert tool(cluster, f"{read} --max-messages 2 {option}") == (0, "a\nb\n", "Processed a total of 2 messages\n")
    assert tool(cluster, f"{read} --timeout-ms 100").out.split() == rest.split()
    assert lags(cluster, name) == ["0"]


def test_transaction_markers_do_not_hold_the_group_back(cluster: Cluster) -> None:
    fill(cluster, "markers", ["a"])
    for value in (b"b", b"c"):
        write_transaction(cluster.bootstrap_servers, "markers", "markers", [value], commit=True)
    wait_until(lambda: tool(cluster, "kafka-get-offsets --topic markers").out == "markers:0:5\n")
    assert tool(cluster, f"{CONSUMER} --topic markers --group markers --timeout-ms 100").out == "a\nb\nc\n"
    assert lags(cluster, "markers") == ["0"]


def test_a_record_that_cannot_be_formatted_stays_or_is_rejected(cluster: Cluster) -> None:
    fill(cluster, "numbers", ["00000000", "short", "00000001"])
    read = f"{CONSUMER} --topic numbers --group numbers --value-deserializer {LONG} --timeout-ms 100"
    first = int.from_bytes(b"00000000")
    assert tool(cluster, read)[:2] == (1, f"{first}\n")
    assert lags(cluster, "numbers") == ["2"]
    done = tool(cluster, f"{read} --reject-message-on-error")
    assert (done.status, done.out, "rejecting this message" in done.err) == (0, f"{first + 1}\n", True)
    assert lags(cluster, "numbers") == ["0"]


def test_the_consumer_follows_leaders_and_leaves_on_a_signal() -> None:
    with Cluster(brokers=3) as cluster:
        fill(cluster, "moving", ["a"], "1:2,2:3,3:1")
        command = [sys.executable, "-m", "klamm.cli.kafka_tools", CONSUMER, "--topic", "moving", "--group", "moving"]
        command += ["--bootstrap-server", cluster.bootstrap_servers]
        with subprocess.Popen(command, stdout=subprocess.PIPE, stderr=subprocess.PIPE, text=True) as process:
            try:
                assert [process.stdout.readline() for _ in range(3)] == ["a\n"] * 3
                wait_until(lambda: lags(cluster, "moving") == ["0"] * 3)
                cluster.move(topic="moving", partition=0, to=2)
                assert tool(cluster, "produce moving --partition 0", "b").status == 0
                assert process.stdout.readline() == "b\n"
                wait_until(lambda: lags(cluster, "moving") == ["0"] * 3)
                process.send_signal(signal.SIGTERM)
                assert process.communicate(timeout=30) == ("", "Processed a total of 4 messages\n")
            finally:
                process.kill()
        if sys.platform != "win32":
            assert "Empty" in tool(cluster, "kafka-share-groups --list --state").out


def test_a_preferred_election_moves_the_leader_back() -> None:
    with Cluster(brokers=3, config={"auto.leader.rebalance.enable": "false"}) as cluster:
        fill(cluster, "led", ["a"], "3:2,2:3")
        elect = "kafka-leader-election --election-type preferred"
        cluster.node(3, "stop")
        wait_until(lambda: "Partition: 0\tLeader: 2" in tool(cluster, "kafka-topics --describe --topic led").out)
        done = tool(cluster, f"{elect} --topic led --partition 0")
        assert (done.status, done.err) == (1, "1 replica(s) could not be elected\n")
        assert "led-0: org.apache.kafka.common.errors.PreferredLeaderNotAvailableException: " in done.out
        cluster.node(3, "start")
        success = (0, "Successfully completed leader election (PREFERRED) for partitions led-0\n", "")
        wait_until(lambda: tool(cluster, f"{elect} --topic led --partition 0") == success)
        wait_until(lambda: "Partition: 0\tLeader: 3" in tool(cluster, "kafka-topics --describe --topic led").out)


@pytest.mark.parametrize(
    "text",
    ["", "[]", '{"partitions": 1}', '{"partitions": [1]}', '{"partitions": [{"topic": "t", "partition": true}]}'],
)
def test_an_invalid_list_of_partitions_is_named(cluster: Cluster, tmp_path: Path, text: str) -> None:
    (file := tmp_path / "partitions.json").write_text(text)
    arguments = ["--election-type", "preferred", "--path-to-json-file", str(file)]
    done = klamm("kafka-leader-election", "-b", cluster.bootstrap_servers, *arguments)
    assert (done.status, done.out) == (1, "")
    assert done.err.startswith(f"--path-to-json-file {file}: ")


@pytest.mark.parametrize(
    ("line", "reason"),
    [
        ("kafka-share-groups --delete --group g --dry-run", 'can\'t be used with option "[dry-run]"'),
        ("kafka-share-groups --delete-offsets --group g --group h --topic t", "multiple arguments for option group"),
        ("kafka-share-groups --list --timeout x", "Cannot parse argument 'x' of option timeout"),
        (f"{CONSUMER} --topic t --enable-systest-events", "enable-systest-events is not a recognized option"),
        (f"{CONSUMER} --topic t --formatter my.Formatter", "--formatter my.Formatter is not supported"),
        (f"{CONSUMER} --topic t --command-property max.poll.records=0", "max.poll.records must be at least 1"),
        (f"{CONSUMER} --topic t --command-property share.acquire.mode=x", "batch_optimized or record_limit"),
        (f"{CONSUMER} --topic t --command-property isolation.level=read_committed", "isolation.level cannot be set"),
    ],
)
def test_what_would_have_no_effect_is_refused(cluster: Cluster, line: str, reason: str) -> None:
    done = tool(cluster, line)
    assert (done.status, done.out) == (1, "")
    assert reason in done.err


def test_a_consumer_group_is_no_share_group(cluster: Cluster) -> None:
    fill(cluster, "classic", ["a"])
    cluster.seek("classic", "classic", to=0)
    assert "Group classic is not a share group." in tool(cluster, f"{CONSUMER} --topic classic --group classic").err
    assert "is not a share group" in tool(cluster, "kafka-share-groups --delete --group classic").out
    assert "classic" in tool(cluster, "kafka-consumer-groups --list").out.split()
