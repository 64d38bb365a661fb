"""Compares assignors, regexes and topic hashes with results recorded from Kafka's classes (tests/data/groups)."""

from __future__ import annotations

import gzip
import json
from collections import Counter
from pathlib import Path
from typing import Any

import pytest

from klamm.coordinators.groups.assignors.group_spec import GroupSpec, MemberSpec
from klamm.coordinators.groups.assignors.java_order import member_order
from klamm.coordinators.groups.assignors.known_assignors import ASSIGNORS
from klamm.coordinators.groups.assignors.simple_assignor import assign_shares
from klamm.coordinators.groups.group_topics import GroupTopics
from klamm.coordinators.groups.xxh3 import xxh3_64
from klamm.kproto.formats.metadata_records import PartitionRecord, RegisterBrokerRecord, TopicRecord
from klamm.kproto.uuids import uuid_bytes
from klamm.metadata.image.image import EMPTY, MetadataDelta
from klamm.patterns.automaton import compile_pattern
from klamm.patterns.char_classes import PatternError
from klamm.runtime.steps import run_to_completion

DATA = Path(__file__).parents[2] / "data" / "groups"


def lines(name: str) -> list[Any]:
    return [json.loads(line) for line in gzip.decompress((DATA / name).read_bytes()).splitlines()]


@pytest.mark.parametrize("assignor", ["uniform", "range"])
def test_assignments(assignor: str) -> None:
    """The same assignments as Kafka's. Only where the members' topics differ may "uniform" choose another equal one."""
    checked = 0
    for group in lines("assignments.jsonl.gz"):
        if group["assignor"] != assignor:
            continue
        topics = [uuid_bytes(text) for text in group["topics"]]
        counts = dict(zip(topics, group["topics"].values(), strict=True))
        before: dict[str, Any] = {}
        for step in group["steps"]:
            members = {
                member_id: MemberSpec(
                    dict.fromkeys(topics[number] for number in numbers).keys(), before.get(member_id, {}), instance
                )
                for member_id, instance, numbers, _ in step
            }
            is_homogeneous = len({tuple(numbers) for _, _, numbers, _ in step}) == 1
            assigned = ASSIGNORS[assignor](GroupSpec(members, counts, is_homogeneous))
            expected = {
                member_id: {topics[int(number)]: set(partitions) for number, partitions in assignment.items()}
                for member_id, _, _, assignment in step
            }
            found = {member_id: assigned.get(member_id, {}) for member_id in members}
            if assignor == "uniform" and not is_homogeneous:
                assert merits(members, found) == merits(members, expected)
            else:
                assert found == expected
            assert member_order([], list(members)) == list(members)
            checked += 1
            if found != expected:
                break  # the next assignments depend on this one
            before = assigned
    assert checked > 100


def merits(members: dict[str, MemberSpec], assignments: dict[str, Any]) -> tuple[list[int], int, list[Any]]:
    """How many partitions each member has, how many stay where they were, and which are assigned to a subscriber."""
    owned = [
        (member_id, topic_id, partition)
        for member_id, assignment in assignments.items()
        for topic_id, partitions in assignment.items()
        for partition in partitions
    ]
    loads = Counter(member_id for member_id, _, _ in owned)
    kept = sum(partition in members[member_id].assignment.get(topic_id, ()) for member_id, topic_id, partition in owned)
    right = sorted((topic, partition) for member_id, topic, partition in owned if topic in members[member_id].topic_ids)
    return sorted(loads.values()), kept, right


def test_assignments_of_share_groups() -> None:
    checked = 0
    for group in lines("share_assignments.jsonl.gz"):
        topics = [uuid_bytes(text) for text in group["topics"]]
        targets: dict[str, Any] = {}
        for step in group["steps"]:
            members = {
                member_id: MemberSpec(
                    dict.fromkeys(topics[number] for number in numbers).keys(), targets.get(member_id, {})
                )
                for member_id, numbers, _ in step["members"]
            }
            initialized = {topics[int(number)]: partitions for number, partitions in step["initialized"].items()}
            is_homogeneous = len({tuple(numbers) for _, numbers, _ in step["members"]}) == 1
            targets = {
                member_id: {topics[int(number)]: set(partitions) for number, partitions in assignment.items()}
                for member_id, _, assignment in step["members"]
            }
            assert assign_shares(members, initialized, is_homogeneous) == targets
            checked += 1
    assert checked > 500


@pytest.mark.parametrize("line", lines("patterns.jsonl.gz"), ids=lambda line: line["pattern"] or "empty")
def test_patterns(line: dict[str, Any]) -> None:
    if "error" in line:
        with pytest.raises(PatternError) as refused:
            run_to_completion(compile_pattern(line["pattern"]))
        assert refused.value.message == line["error"]
    else:
        pattern = run_to_completion(compile_pattern(line["pattern"]))
        assert {name: run_to_completion(pattern.matches(name)) for name in line["names"]} == line["names"]


@pytest.mark.parametrize("line", lines("topic_hashes.jsonl.gz"), ids=lambda line: line["name"])
def test_hashes_of_topics(line: dict[str, Any]) -> None:
    delta, topic_id = MetadataDelta(EMPTY), uuid_bytes(line["id"])
    racks = sorted({rack for partition in line["racks"] for rack in partition})
    for number, rack in enumerate(racks):
        delta.apply(RegisterBrokerRecord(broker_id=number, broker_epoch=1, incarnation_id=bytes(16), rack=rack))
    delta.apply(TopicRecord(name=line["name"], topic_id=topic_id))
    for index, partition in enumerate(line["racks"]):
        replicas = [racks.index(rack) for rack in partition]
        delta.apply(PartitionRecord(partition_id=index, topic_id=topic_id, replicas=replicas, isr=replicas, leader=-1))
    topics = GroupTopics()
    topics.update(delta.build(1, 1), has_new_topics=True)
    assert topics.combined_hash([line["name"], "missing"]) == xxh3_64(line["hash"].to_bytes(8, "little", signed=True))
    both = b"".join(value.to_bytes(8, "little", signed=True) for value in (7, line["hash"]))
    assert xxh3_64(both) == line["group_hash"]
    assert topics.combined_hash(["missing"]) == 0
