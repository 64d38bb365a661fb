"""kafka-console-producer, kafka-console-consumer and kafka-consumer-groups, without a JVM."""

from __future__ import annotations

import shlex
import signal
import subprocess
import sys
from collections.abc import Iterator
from pathlib import Path

import pytest

from compat.features.commands.in_process import klamm
from compat.harness.waiting import wait_until
from klamm.client.consumer import assign_ranges
from klamm.client.murmur2 import murmur2
from klamm.testing import Cluster

ROOT = Path(__file__).parents[2]
TOOLS = [sys.executable, "-m", "klamm.cli.kafka_tools"]


@pytest.fixture(scope="module")
def cluster() -> Iterator[Cluster]:
    with Cluster() as running:
        yield running


@pytest.fixture
def tool(cluster: Cluster):
    """Return a function that runs a tool on the cluster with some stdin, and returns (status, stdout, stderr)."""

    def run(name: str, *arguments: str, stdin: str = "") -> tuple[int, str, str]:
        return klamm(name, "--bootstrap-server", cluster.bootstrap_servers, *arguments, stdin=stdin)

    return run


def test_lines_become_records_and_back(cluster: Cluster, tool) -> None:
    cluster.create_topic("lines")
    assert tool("kafka-console-producer", "--topic", "lines", stdin="one\ntwo\r\n\nGrüße") == (0, "", "")
    keyed = ["--reader-property", "parse.key=true", "--reader-property", "key.separator=:"]
    headers = ["--reader-property", "parse.headers=true", "--compression-codec"]
    line = "a:1,b:2\tkey:value:with colon\n"
    assert tool("kafka-console-producer", "--topic", "lines", *keyed, *headers, stdin=line)[0] == 0
    shown = [word for name in ("key", "offset", "headers") for word in ("--formatter-property", f"print.{name}=true")]
    status, out, err = tool(
        "kafka-console-consumer", "--topic", "lines", "--from-beginning", "--max-messages", "5", *shown
    )
    assert (status, err) == (0, "Processed a total of 5 messages\n")
    assert out.splitlines() == [
        "Offset:0\tNO_HEADERS\tnull\tone",
        "Offset:1\tNO_HEADERS\tnull\ttwo",
        "Offset:2\tNO_HEADERS\tnull\t",
        "Offset:3\tNO_HEADERS\tnull\tGrüße",
        "Offset:4\ta:1,b:2\tkey\tvalue:with colon",
    ]
    part = ["--partition", "0", "--offset", "1", "--max-messages", "2"]
    assert tool("kafka-console-consumer", "--topic", "lines", *part)[1] == "two\n\n"
    assert tool("kafka-console-consumer", "--topic", "lines", "--timeout-ms", "200")[:2] == (0, "")
    unlimited = "--from-beginning", "--max-messages", "-1", "--timeout-ms", "1000"
    assert tool("kafka-console-consumer", "--topic", "lines", *unlimited)[0] == 0


def test_client_properties_take_effect_or_are_refused(cluster, tool):
    cluster.create_topic("turns", 3)
    produce = (
        "kafka-console-producer",
        "--topic",
        "turns",
        "--reader-property",
        "parse.key=true",
        "--command-property",
    )
    for refused in ("partitioner.class=Mine", "security.protocol=SSL"):
        assert tool(*produce, refused, "--command-property", "default.api.timeout.ms=1", stdin="k\tv\n")[0] == 1
    assert cluster.records("turns") == []
    in_turns = "partitioner.class=org.apache.kafka.clients.producer.RoundRobinPartitioner"
    assert tool(*produce, in_turns, stdin="k\tv\n" * 3)[0] == 0
    assert sorted(each.partition for each in cluster.records("turns")) == [0, 1, 2]
    status, _, err = tool(
        "kafka-console-consumer", "--topic", "turns", "--command-property", "auto.offset.reset=earliets"
    )
    assert status == 1 and "Invalid value earliets for configuration auto.offset.reset" in err


def test_reader_properties_give_the_records_of_kafkas_tool(cluster, tool, tmp_path):
    (tmp_path / "reader").write_text("parse.key=true\nkey.separator=\\t\nparse.headers=true\nheaders.delimiter=;")
    reader = ["--reader-config", str(tmp_path / "reader"), "--reader-property", "ignore.error=true"]
    reader += ["--reader-property", r"headers.separator=\|", "--command-property", "interceptor.classes=Mine"]
    _, _, err = tool("kafka-console-producer", "--topic", "read", *reader, stdin="no key\nh;k\tv\na:1|b:2|;v\n")
    assert "ignores the client setting interceptor.classes" in err
    assert [(list(each.headers), each.key, each.value) for each in cluster.records("read")] == [
        ([], None, b"no key"),
        ([("h", None)], b"k", b"v"),
        ([("a", b"1"), ("b", b"2")], None, b"v"),
    ]


def test_without_auto_commit_a_group_keeps_its_offsets(cluster, tool):
    cluster.produce("peeked", b"first")
    peek = "--topic", "peeked", "--group", "peeking", "--from-beginning", "--max-messages", "1"
    assert tool("kafka-console-consumer", *peek, "--command-property", "enable.auto.commit=false")[1] == "first\n"
    assert tool("kafka-console-consumer", *peek, "--timeout-ms", "10000")[1] == "first\n"


def test_a_line_without_key_is_refused(cluster: Cluster, tool) -> None:
    status, _, err = tool(
        "kafka-console-producer", "--topic", "keys", "--property", "parse.key=true", stdin="k\tv\nnone\n"
    )
    assert (status, err) == (1, "No key separator found on line number 2: 'none'\n")


def test_keys_get_the_partitions_that_kafkas_clients_choose(cluster: Cluster, tool) -> None:
    # Hashes of Kafka's own test of Utils.murmur2.
    known = {b"21": -973932308, b"foobar": -790332482, b"a-little-bit-long-string": -985981536, b"abc": 479470107}
    assert {key: murmur2(key) - (murmur2(key) >> 31 << 32) for key in known} == known
    cluster.create_topic("hashed", 7)
    tool("kafka-console-producer", "--topic", "hashed", "--property", "parse.key=true", stdin="abc\tx\nfoobar\ty\n")
    part = ["--from-beginning", "--max-messages", "2", "--formatter-property", "print.partition=true"]
    out = tool("kafka-console-consumer", "--topic", "hashed", *part)[1]
    expected = {(known[key] & 0x7FFFFFFF) % 7: value for key, value in ((b"abc", "x"), (b"foobar", "y"))}
    assert sorted(out.splitlines()) == sorted(f"Partition:{number}\t{value}" for number, value in expected.items())


def test_numbers_and_settings_from_files(cluster: Cluster, tool, tmp_path: Path) -> None:
    tool("kafka-console-producer", "--topic", "numbers", stdin="12345678\n")
    (tmp_path / "consumer.properties").write_text("auto.offset.reset=earliest\ngroup.id=from-file\n")
    (tmp_path / "formatter.properties").write_text(
        "value.deserializer=org.apache.kafka.common.serialization.LongDeserializer\nprint.partition=true\n"
    )
    files = ["--consumer.config", str(tmp_path / "consumer.properties")]
    files += ["--formatter-config", str(tmp_path / "formatter.properties")]
    consume = ["--topic", "numbers", "--max-messages", "1"]
    assert tool("kafka-console-consumer", *consume, *files)[:2] == (0, "Partition:0\t3544952156018063160\n")
    assert "from-file" in tool("kafka-consumer-groups", "--list")[1].splitlines()
    wrong = ["--from-beginning", "--value-deserializer", "ShortDeserializer"]
    status, _, err = tool("kafka-console-consumer", *consume, *wrong)
    assert (status, err.splitlines()[0]) == (1, "Size of data received by ShortDeserializer is not 2")


def test_a_group_continues_after_its_last_record(cluster: Cluster, tool) -> None:
    cluster.create_topic("jobs")
    tool("kafka-console-producer", "--topic", "jobs", stdin="1\n2\n3\n")
    consume = ["--topic", "jobs", "--group", "workers", "--from-beginning"]
    assert tool("kafka-console-consumer", *consume, "--max-messages", "2")[1] == "1\n2\n"
    status, out, err = tool("kafka-consumer-groups", "--describe", "--group", "workers")
    assert (status, out.splitlines()[2].split()) == (0, ["workers", "jobs", "0", "2", "3", "1", "-", "-", "-"])
    assert "Consumer group 'workers' has no active members." in err
    assert tool("kafka-console-consumer", *consume, "--timeout-ms", "300")[1] == "3\n"
    assert "workers" in tool("kafka-consumer-groups", "--list")[1].splitlines()
    assert tool("kafka-consumer-groups", "--list", "--state", "stable")[1].split() == ["GROUP", "STATE"]
    deleted = "Deletion of requested consumer groups ('workers') was successful.\n"
    assert tool("kafka-consumer-groups", "--delete", "--group", "workers") == (0, deleted, "")
    status, out, _ = tool("kafka-consumer-groups", "--describe", "--group", "workers")
    assert (status, "Group workers not found." in out) == (0, True)


@pytest.mark.soak("waits for rebalances")
def test_consumers_of_a_group_share_the_partitions(cluster: Cluster, tool) -> None:
    cluster.create_topic("shared", 4)
    command = [*TOOLS, "kafka-console-consumer", "--bootstrap-server", cluster.bootstrap_servers]
    command += ["--topic", "shared", "--group", "team", "--from-beginning"]

    def sizes() -> list[int]:
        out = tool("kafka-consumer-groups", "--describe", "--group", "team", "--members")[1]
        return sorted(int(line.split()[-1]) for line in out.splitlines()[2:])

    pipe = subprocess.PIPE
    with (
        subprocess.Popen(command, stdout=pipe, stderr=pipe, text=True, cwd=ROOT) as first,
        subprocess.Popen(command, stdout=pipe, stderr=pipe, text=True, cwd=ROOT) as second,
    ):
        try:
            wait_until(lambda: sizes() == [2, 2], sizes, pause_s=0.5)
            keys = "".join(f"{number}\t{number}\n" for number in range(40))
            tool("kafka-console-producer", "--topic", "shared", "--property", "parse.key=true", stdin=keys)
            wait_until(lambda: _lags(tool) == ["0"] * 4, lambda: _lags(tool), pause_s=0.5)
            second.send_signal(signal.SIGTERM)
            lines = second.communicate(timeout=30)[0].splitlines()
            wait_until(lambda: sizes() == [4], sizes, pause_s=0.5)
            first.send_signal(signal.SIGINT)
            others = first.communicate(timeout=30)[0].splitlines()
        finally:
            first.kill()
            second.kill()
    assert lines and others
    assert sorted(map(int, lines + others)) == list(range(40))


def _lags(tool) -> list[str]:
    rows = tool("kafka-consumer-groups", "--describe", "--group", "team")[1].splitlines()[2:]
    return [row.split()[5] for row in rows]


def test_ranges() -> None:
    assigned = assign_ranges({"b": ["t", "u"], "a": ["t"]}, {"t": 3, "u": 1})
    assert {member: [tuple(one) for one in partitions] for member, partitions in assigned.items()} == {
        "a": [("t", 0), ("t", 1)],
        "b": [("t", 2), ("u", 0)],
    }


@pytest.mark.parametrize(
    ("name", "arguments", "message"),
    [
        ("kafka-console-consumer", [], "Exactly one of the following arguments is required: [topic], [include]"),
        ("kafka-console-consumer", ["--topic", "t", "--offset", "1"], "The partition is required"),
        ("kafka-console-consumer", ["--topic", "t", "--max-messages", "x"], "Cannot parse argument 'x'"),
        ("kafka-console-consumer", ["--topic", "t", "--formatter", "my.Formatter"], "my.Formatter is not supported"),
        ("kafka-console-consumer", ["--topic", "t", "--key-deserializer", "my.Type"], "my.Type is not supported"),
        ("kafka-console-producer", [], 'Missing required argument "[topic]"'),
        ("kafka-console-producer", ["--topic", "t", "--compression-codec", "rar"], "Unknown compression name: rar"),
        ("kafka-console-producer", ["--topic", "t", "--property", "parse.key"], "Invalid property 'parse.key'"),
        ("kafka-consumer-groups", ["--describe"], "Option [describe] takes one of these options"),
        ("kafka-consumer-groups", ["--reset-offsets", "--group", "g"], "requires one of the following scenarios"),
        ("kafka-consumer-groups", ["--list", "--state", "tired"], "Invalid state list 'tired'"),
    ],
)
def test_refused_arguments(tool, name: str, arguments: list[str], message: str) -> None:
    status, _, err = tool(name, *arguments)
    assert status == 1
    assert message in err.splitlines()[0]


@pytest.mark.posix("needs a shell of POSIX")
def test_it_ends_with_the_program_that_reads_its_output(cluster: Cluster, tool) -> None:
    tool("kafka-console-producer", "--topic", "many", stdin="x\n" * 5000)
    command = f"{shlex.join(TOOLS)} kafka-console-consumer --bootstrap-server {cluster.bootstrap_servers}"
    out = subprocess.check_output(
        ["sh", "-c", f"{command} --topic many --from-beginning --max-messages 5000 | head -n 2"],
        stderr=subprocess.DEVNULL,
        timeout=60,
        cwd=ROOT,
    )
    assert out == b"x\nx\n"


def test_offsets_are_exported_reset_and_deleted(cluster: Cluster, tool, tmp_path: Path) -> None:
    cluster.create_topic("plan", 2)
    klamm("produce", "plan", "-p", "1", "-b", cluster.bootstrap_servers, stdin="a\nb\nc\n")
    assert tool("kafka-get-offsets", "--topic", "pl.n") == (0, "plan:0:0\nplan:1:3\n", "")
    assert tool("kafka-get-offsets", "--topic-partitions", "plan:1-", "--time", "earliest")[1] == "plan:1:0\n"

    def reset(*arguments: str) -> str:
        return tool("kafka-consumer-groups", "--reset-offsets", "--group", "planned", *arguments)[1]

    (tmp_path / "plan.csv").write_text(reset("--topic", "plan", "--to-offset", "2", "--export"))
    assert "planned" not in tool("kafka-consumer-groups", "--list")[1]
    assert reset("--from-file", str(tmp_path / "plan.csv"), "--execute").split()[-4:] == ["planned", "plan", "1", "2"]
    assert reset("--all-topics", "--shift-by", "-1", "--execute", "--export") == "plan,0,0\nplan,1,1\n\n"
    assert reset("--topic", "plan:1", "--by-duration", "PT1H", "--export") == "plan,1,0\n\n"
    assert reset("--topic", "plan:1", "--by-duration", "P1DT-23H", "--export") == "plan,1,0\n\n"
    (tmp_path / "plan.csv").write_text("plan,1,-1")
    negative = "--reset-offsets", "--group", "planned", "--from-file", str(tmp_path / "plan.csv"), "--execute"
    assert tool("kafka-consumer-groups", *negative)[0] == 1
    since = "--command-property", "auto.offset.reset=by_duration:PT1H"
    assert tool("kafka-console-consumer", "--topic", "plan", "--max-messages", "3", *since)[1] == "a\nb\nc\n"
    out = tool("kafka-consumer-groups", "--delete-offsets", "--group", "planned", "--topic", "plan:0")[1]
    assert out.split()[-3:] == ["plan", "0", "Successful"]
    assert reset("--all-topics", "--to-current", "--export") == "plan,1,1\n\n"
