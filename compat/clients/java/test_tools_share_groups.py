"""Tests kafka-share-groups and kafka-console-share-consumer."""

from __future__ import annotations

from contextlib import closing
from pathlib import Path

import pytest

from compat.clients.java.tools import Cli
from compat.clients.scenario import free_name
from klamm.kproto.messages.share_group_heartbeat import ShareGroupHeartbeatRequest, ShareGroupHeartbeatResponse
from klamm.testing.wire import WireClient

pytestmark = pytest.mark.needs("java", "javac", "mvn")

GROUPS = "kafka-share-groups"


def _table(lines: list[str]) -> list[dict[str, str]]:
    header, *rows = (line.split() for line in lines)
    return [dict(zip(header, row, strict=False)) for row in rows]


def _offsets(cli: Cli, group: str) -> dict[tuple[str, str], tuple[str, str]]:
    rows = _table(cli.ok(GROUPS, "--describe", "--group", group, "--offsets").lines)
    return {(row["TOPIC"], row["PARTITION"]): (row["START-OFFSET"], row["LAG"]) for row in rows}


@pytest.fixture
def topic(cli: Cli) -> str:
    """A topic of one partition with ten records."""
    name = free_name("shared")
    cli.create_topic(name)
    cli.produce(name, 10)
    return name


@pytest.fixture
def group(cli: Cli, topic: str) -> str:
    """A share group that has read the ten records and has no member any more."""
    name = free_name("group")
    cli.ok("kafka-configs", "--alter", "--entity-type", "groups", "--entity-name", name,
           "--add-config", "share.auto.offset.reset=earliest")  # fmt: skip
    read = cli.ok("kafka-console-share-consumer", "--topic", topic, "--group", name, "--max-messages", 10)
    assert read.lines == [str(number) for number in range(10)]
    return name


def test_list_and_describe(cli: Cli, topic: str, group: str) -> None:
    assert group in cli.ok(GROUPS, "--list").lines
    assert group in cli.ok("kafka-groups", "--list", "--share").out
    states = {row["GROUP"]: row["STATE"] for row in _table(cli.ok(GROUPS, "--list", "--state").lines)}
    assert states[group] == "Empty"
    assert _offsets(cli, group)[topic, "0"][1] == "0"
    (state,) = _table(cli.ok(GROUPS, "--describe", "--group", group, "--state").lines)
    assert (state["GROUP"], state["STATE"], state["#MEMBERS"]) == (group, "Empty", "0")
    said = cli.ok(GROUPS, "--describe", "--group", group, "--members")
    assert "has no active members" in said.out + said.err
    cli.produce(topic, 4)
    assert _offsets(cli, group)[topic, "0"][1] == "4"


def test_describe_a_group_with_a_member(cli: Cli, topic: str, group: str) -> None:
    with closing(WireClient(cli.bootstrap, 20.0, "member")) as wire:
        request = ShareGroupHeartbeatRequest(
            group_id=group, member_id="a", member_epoch=0, subscribed_topic_names=[topic]
        )
        assert wire.ask(request, 1, ShareGroupHeartbeatResponse).error_code == 0
        described = cli.ok(GROUPS, "--describe", "--group", group, "--members", "--verbose")
        (member,) = _table(described.lines)
        assert (member["GROUP"], member["CONSUMER-ID"], member["CLIENT-ID"]) == (group, "a", "member")
        assert f"{topic}:0" in described.out
        (state,) = _table(cli.ok(GROUPS, "--describe", "--group", group, "--state", "--verbose").lines)
        assert (state["STATE"], state["#MEMBERS"]) == ("Stable", "1")
        said = cli.run(GROUPS, "--group", group, "--delete")
        assert "GroupNotEmptyException" in said.out + said.err
        for action in (("--reset-offsets", "--to-earliest", "--execute"), ("--delete-offsets",)):
            said = cli.run(GROUPS, "--group", group, "--topic", topic, *action)
            assert "Error" in said.out + said.err


@pytest.mark.parametrize(
    ("how", "new"),
    [
        (("--to-earliest",), "0"),
        (("--to-latest",), "10"),
        (("--to-offset", 4), "4"),
        (("--to-offset", 99), "10"),
        (("--to-datetime", "2000-01-01T00:00:00.000"), "0"),
    ],
    ids=lambda value: " ".join(map(str, value)) if isinstance(value, tuple) else None,
)
def test_reset_offsets(cli: Cli, topic: str, group: str, how: tuple[object, ...], new: str) -> None:
    reset = ("--group", group, "--reset-offsets", *how, "--topic", topic)
    (row,) = _table(cli.ok(GROUPS, *reset, "--dry-run").lines)
    assert (row["TOPIC"], row["PARTITION"], row["NEW-OFFSET"]) == (topic, "0", new)
    cli.ok(GROUPS, *reset, "--execute")
    assert _offsets(cli, group)[topic, "0"][0] == new
    current = ("--reset-offsets", "--to-current", "--all-topics", "--dry-run")
    (row,) = _table(cli.ok(GROUPS, "--group", group, *current).lines)
    assert row["NEW-OFFSET"] == new


def test_offsets_from_a_file(cli: Cli, topic: str, group: str, tmp_path: Path) -> None:
    reset = ("--group", group, "--reset-offsets")
    exported = cli.ok(GROUPS, *reset, "--topic", topic, "--to-offset", 3, "--dry-run", "--export")
    file = tmp_path / "offsets.csv"
    file.write_text("\n".join(exported.lines) + "\n")
    cli.ok(GROUPS, *reset, "--from-file", file, "--execute")
    assert _offsets(cli, group)[topic, "0"] == ("3", "7")


def test_records_are_read_again_after_a_reset(cli: Cli, topic: str, group: str) -> None:
    cli.ok(GROUPS, "--group", group, "--reset-offsets", "--to-earliest", "--all-topics", "--execute")
    read = cli.ok("kafka-console-share-consumer", "--topic", topic, "--group", group, "--max-messages", 10)
    assert read.lines == [str(number) for number in range(10)]


def test_delete_offsets_and_delete_the_group(cli: Cli, topic: str, group: str) -> None:
    cli.ok(GROUPS, "--group", group, "--delete-offsets", "--topic", topic)
    assert topic not in cli.ok(GROUPS, "--describe", "--group", group, "--offsets").out
    out = cli.ok(GROUPS, "--group", group, "--delete").out
    assert "was successful" in out
    assert group not in cli.ok(GROUPS, "--list").lines
    said = cli.run(GROUPS, "--describe", "--group", group)
    assert "GroupIdNotFoundException" in said.out + said.err
