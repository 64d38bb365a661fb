"""On Apache Kafka, positions and lag agree with librdkafka and with Kafka's own tools."""

import json
from contextlib import closing

import pytest

from compat.clients.java.tools import Cli, Tools
from klamm.testing import Cluster
from tests.cli.position_judge import Judge, judge_all

pytestmark = [pytest.mark.soak("starts real Kafka"), pytest.mark.needs("java", "mvn")]


@pytest.fixture(scope="module")
def kafka():
    with Cluster(engine="kafka") as cluster:
        yield cluster


@pytest.fixture(scope="module")
def tools(kafka, tmp_path_factory):
    with closing(Tools(tmp_path_factory.mktemp("tools"))) as running:
        yield Cli(running, kafka.bootstrap_servers)


def rows_of(text, group):
    return sorted(line.split()[1:] for line in text.splitlines() if line.startswith(f"{group} "))


def scenarios(judge):
    """Yield Kafka's options for a reset, each with the same position for `groups seek`, or None."""
    yield ["--to-current"], None
    yield ["--by-duration", "PT45M"], "45m"
    for shift in ("+2", "-3"):
        yield [f"--shift-by={shift}"], shift
    for meant in judge.positions():
        if meant.kind in ("start", "end"):
            yield ["--to-earliest" if meant.kind == "start" else "--to-latest"], meant.text
        elif meant.kind == "offset":
            yield ["--to-offset", meant.text], meant.text
        elif meant.form.startswith("time") and not meant.is_near_miss:
            yield ["--to-datetime", meant.text], meant.text
        elif meant.form in ("date with a zone", "time with a dot", "time with a space", "date without dashes"):
            yield ["--to-datetime", meant.text], None


@pytest.mark.parametrize("seed", [1, 2])
def test_the_commands_agree_with_a_consumer(kafka, seed):
    assert judge_all(kafka, seed) == {}


@pytest.mark.parametrize("seed", [3, 4, 5])
def test_the_commands_agree_with_kafkas_tools(kafka, tools, seed):
    judge = Judge(kafka, seed)
    times = [str(meant.value) for meant in judge.positions() if meant.form in ("@ms", "age")]
    for time in ("earliest", "latest", "max-timestamp", *times):
        options = "kafka-get-offsets", "--topic", judge.name, "--time", time
        ours, theirs = sorted(judge.command(*options).out.split()), sorted(tools.ok(*options).out.split())
        judge.expect(f"kafka-get-offsets {time}", ours == theirs, f"{ours}, not {theirs}")
    for scenario, position in scenarios(judge):
        group = judge.new_group(judge.some_offsets())
        for action in (["--describe"], ["--reset-offsets", "--dry-run", "--topic", judge.name, *scenario]):
            options = "kafka-consumer-groups", "--group", group, *action
            ours, theirs = rows_of(judge.command(*options).out, group), rows_of(tools.run(*options).out, group)
            judge.expect(" ".join(action), ours == theirs, f"{ours}, not {theirs}")
        if position is not None:
            done = judge.command("groups", "seek", group, "-t", judge.name, f"--to={position}", "--dry-run", "--json")
            moved = sorted([row["topic"], str(row["partition"]), str(row["after"])] for row in json.loads(done.out))
            # Where Kafka's tool refuses, `seek` must not do all that was asked.
            is_right = moved == theirs if theirs else len(moved) < judge.topic.partition_count
            judge.expect(f"groups seek {position}", is_right, f"{moved}, not {theirs}")
    assert judge.faults == {}
