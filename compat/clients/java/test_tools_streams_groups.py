"""Tests every action of kafka-streams-groups on a group with two members."""

from __future__ import annotations

from collections.abc import Iterator

import pytest

from compat.clients.java.tools import Cli
from compat.clients.scenario import free_name
from compat.harness.external import ExternalTarget
from compat.harness.targets import Target
from compat.kit.differential.cases.streams_groups import LEAVES, Group, internal, part, topology
from compat.kit.differential.run import Run, Topic
from klamm.kproto.messages.offset_commit import OffsetCommitRequest

pytestmark = pytest.mark.needs("java", "javac", "mvn")

GROUPS = "kafka-streams-groups"


class Application:
    """A simulated Streams application with two members.

    It reads `topic`, has a state store, and has committed offset 0.
    """

    def __init__(self, run: Run) -> None:
        self.topic: Topic = run.topic(2)
        self.group = group = Group(run, 1, streams_num_standby_replicas="1")
        self.name, self.store = group.name, f"{group.name}-store-changelog"
        of = topology(part(0, self.topic.name, state_changelog_topics=[internal(self.store)]))
        group.join("a joins", "a", of)
        group.until_created("created", "a")
        group.join("b joins", "b", of)
        group.settle("both", "a", "b")
        rows = [{"partition_index": index, "committed_offset": 0, "committed_metadata": ""} for index in range(2)]
        topics = [{"name": self.topic.name, "topic_id": self.topic.topic_id, "partitions": rows}]
        epoch = group.epochs["a"]
        run.quiet(OffsetCommitRequest, 9, group_id=self.name, member_id="a", generation_id_or_member_epoch=epoch,
                  topics=topics)  # fmt: skip

    def end(self) -> None:
        for member in ("a", "b"):
            self.group.ask("leaves", member, LEAVES)


@pytest.fixture
def application(target: Target) -> Iterator[Application]:
    run = Run(ExternalTarget(target.bootstrap, is_disposable=True), free_name("app"))
    yield Application(run)
    run.close()


def _rows(cli: Cli, *arguments: str) -> list[list[str]]:
    """Return the rows of the table that the tool prints, without the header."""
    return sorted(line.split() for line in cli.ok(GROUPS, *arguments).lines[1:])


def test_an_active_group(cli: Cli, application: Application) -> None:
    name, topic = application.name, application.topic.name
    assert name in cli.ok(GROUPS, "--list").lines
    assert [name, "Stable"] in _rows(cli, "--list", "--state", "Stable")
    ((*_, assignor, state, members),) = _rows(cli, "--describe", "--group", name, "--state")
    assert (assignor, state, members) == ("sticky", "Stable", "2")
    assert _rows(cli, "--describe", "--group", name) == [[name, topic, "0", "0"], [name, topic, "1", "0"]]
    first, second = _rows(cli, "--describe", "--group", name, "--members")
    assert first[1:] == ["a", "process-a", "compat", "ACTIVE:", "0:[0];", "STANDBY:", "0:[1];"]
    assert second[1:] == ["b", "process-b", "compat", "ACTIVE:", "0:[1];", "STANDBY:", "0:[0];"]
    refused = cli.run(GROUPS, "--reset-offsets", "--group", name, "--all-input-topics", "--to-latest", "--execute")
    assert "inactive" in refused.out
    said = cli.run(GROUPS, "--delete-offsets", "--group", name, "--input-topic", topic)
    assert "GroupSubscribedToTopicException" in said.out + said.err
    said = cli.run(GROUPS, "--delete", "--group", name)
    assert "GroupNotEmptyException" in said.out + said.err
    assert "No topology description" in cli.refused(GROUPS, "--describe", "--group", name, "--topology")


def test_an_empty_group(cli: Cli, application: Application) -> None:
    name, topic = application.name, application.topic.name
    cli.produce(topic, 10)
    application.end()
    latest = _rows(cli, "--reset-offsets", "--group", name, "--input-topic", topic, "--to-latest", "--execute")
    assert sum(int(offset) for *_, offset in latest) == 10
    earliest = _rows(cli, "--reset-offsets", "--group", name, "--all-input-topics", "--to-earliest", "--dry-run")
    assert earliest == [[name, topic, "0", "0"], [name, topic, "1", "0"]]
    deleted = _rows(cli, "--delete-offsets", "--group", name, "--input-topic", f"{topic}:0")
    assert [topic, "0", "Successful"] in deleted
    assert application.store in cli.ok("kafka-topics", "--list").lines
    cli.ok(GROUPS, "--delete", "--group", name, "--delete-all-internal-topics")
    assert name not in cli.ok(GROUPS, "--list").lines
    assert application.store not in cli.ok("kafka-topics", "--list").lines
