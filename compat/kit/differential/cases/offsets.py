"""Cases for OffsetCommit, OffsetFetch and OffsetDelete."""

from __future__ import annotations

from typing import Any

from compat.kit.differential.cases import case
from compat.kit.differential.cases.groups import (
    Member,
    coordinator,
    describe_group,
    joined,
    list_groups,
    remove_members,
    sync_values,
    wait_for_members,
)
from compat.kit.differential.cases.subscriptions import subscription
from compat.kit.differential.run import Run, Topic
from klamm.kproto.messages.delete_groups import DeleteGroupsRequest
from klamm.kproto.messages.delete_topics import DeleteTopicsRequest
from klamm.kproto.messages.offset_commit import OffsetCommitRequest
from klamm.kproto.messages.offset_delete import OffsetDeleteRequest
from klamm.kproto.messages.offset_fetch import OffsetFetchRequest
from klamm.kproto.messages.sync_group import SyncGroupRequest

UNKNOWN = Topic("no.such.topic", b"\x11" * 16)
ALL = None
_PLAIN = {"partition_index": 0, "committed_offset": 5, "committed_metadata": "m"}


def _commit(run: Run, version: int, note: str, group: str, *topics: tuple[Topic, list[dict[str, Any]]],
            **more: Any) -> None:  # fmt: skip
    rows = [
        {"name": topic.name, "topic_id": topic.topic_id,
         "partitions": [{**_PLAIN, **p} for p in partitions]}
        for topic, partitions in topics
    ]  # fmt: skip
    run.ask(OffsetCommitRequest, version, note, group_id=group, topics=rows, **more)


def _fetch(run: Run, version: int, note: str, group: str, topics: list[tuple[Topic, list[int]]] | None,
           stable: bool = False, **more: Any) -> None:  # fmt: skip
    asked = None if topics is None else [
        {"name": t.name, "topic_id": t.topic_id, "partition_indexes": p} for t, p in topics
    ]  # fmt: skip
    old = None if topics is None else [{"name": t.name, "partition_indexes": p} for t, p in topics]
    groups = [{"group_id": group, "topics": asked, **more}]
    run.ask(OffsetFetchRequest, version, note, group_id=group, topics=old, groups=groups, require_stable=stable)


def _delete(run: Run, note: str, group: str, *topics: tuple[Topic, list[int]]) -> None:
    rows = [{"name": t.name, "partitions": [{"partition_index": i} for i in indexes]} for t, indexes in topics]
    run.ask(OffsetDeleteRequest, 0, note, group_id=group, topics=rows)


def _subscribed_to(topic: Topic) -> list[dict[str, Any]]:
    return [{"name": "range", "metadata": subscription([topic.name])}]


def _sender(generation: int, member_id: str) -> dict[str, Any]:
    return {"generation_id_or_member_epoch": generation, "member_id": member_id}


@case
def commit_and_fetch(run: Run) -> None:
    topic, other = run.topic(2), run.topic()
    for version in run.versions(OffsetCommitRequest):
        group = coordinator(run, run.new_name("group"))
        _commit(run, version, "simple", group, (topic, [{}, {"partition_index": 1, "committed_offset": 0}]))
        _commit(run, version, "leader epoch", group, (other, [{"committed_leader_epoch": 3}]))
        _commit(run, version, "retention", group, (other, [{}]), retention_time_ms=100000)
        _commit(run, version, "null metadata", group, (topic, [{"committed_metadata": None}]))
        _commit(run, version, "longest metadata", group, (topic, [{"committed_metadata": "x" * 4096}]))
        _commit(run, version, "metadata too long", group, (topic, [{"committed_metadata": "x" * 4097}]))
        _commit(run, version, "one good, one too long", group,
                (topic, [{"partition_index": 1}, {"committed_metadata": "x" * 4097}]))  # fmt: skip
        for offset in (-1, -2, 2**63 - 1):
            _commit(run, version, f"offset {offset}", group, (topic, [{"committed_offset": offset}]))
        for fetch in run.versions(OffsetFetchRequest):
            for stable in (False, True) if fetch >= 7 else (False,):
                _fetch(run, fetch, f"some, stable {stable}", group, [(topic, [0, 1]), (other, [0])], stable)
                if fetch >= 2:
                    _fetch(run, fetch, f"all, stable {stable}", group, ALL, stable)


@case
def wrong_commits(run: Run) -> None:
    topic = run.topic()
    for version in run.versions(OffsetCommitRequest):
        group = coordinator(run, run.new_name("group"))
        _commit(run, version, "empty group", "", (topic, [{}]))
        _commit(run, version, "generation without member", group, (topic, [{}]), generation_id_or_member_epoch=1)
        _commit(run, version, "member without generation", group, (topic, [{}]), member_id="m")
        _commit(run, version, "both, unknown", group, (topic, [{}]), member_id="m", generation_id_or_member_epoch=1)
        _commit(run, version, "unknown topic", group, (UNKNOWN, [{}]))
        _commit(run, version, "no name, zero id", group, (Topic("", bytes(16)), [{}]))
        _commit(run, version, "unknown partition", group, (topic, [{"partition_index": 9}, {"partition_index": -1}]))
        _commit(run, version, "known and unknown", group, (UNKNOWN, [{}]), (topic, [{}, {"partition_index": 9}]))
        _commit(run, version, "nothing", group)
        _commit(run, version, "no partitions", group, (topic, []))
        _commit(run, version, "twice", group, (topic, [{}, {"committed_offset": 6}]))
        _commit(run, version, "topic twice", group, (topic, [{}]), (topic, [{"committed_offset": 7}]))
        if version >= 7:
            _commit(run, version, "instance", group, (topic, [{}]), group_instance_id="i")
    run.ask(DeleteGroupsRequest, 2, "the group without a name, which other cases would see", groups_names=[""])


@case
def commits_of_members(run: Run) -> None:
    topic = run.topic()
    for version in run.versions(OffsetCommitRequest):
        group = coordinator(run, run.new_name("group"))
        member = joined(run.client, 5, group)

        def ask(note: str, generation: int, member_id: str, version: int = version, group: str = group) -> None:
            _commit(
                run, version, note, group, (topic, [{}]), generation_id_or_member_epoch=generation, member_id=member_id
            )

        ask("before the sync", member.generation_id, member.member_id)
        run.ask(SyncGroupRequest, 5, "sync", **sync_values(group, member))
        ask("right", member.generation_id, member.member_id)
        ask("old generation", member.generation_id - 1, member.member_id)
        ask("new generation", member.generation_id + 1, member.member_id)
        ask("unknown member", member.generation_id, "other")
        ask("from outside", -1, "")
        ask("generation -1 of a member", -1, member.member_id)
        if version >= 7:
            _commit(run, version, "unknown instance", group, (topic, [{}]), member_id=member.member_id,
                    generation_id_or_member_epoch=1, group_instance_id="i")  # fmt: skip


@case
def wrong_fetches(run: Run) -> None:
    topic = run.topic()
    group = coordinator(run, run.new_name("group"))
    for version in run.versions(OffsetFetchRequest):
        for name in ("", "no.such.group", group):
            _fetch(run, version, f"group {name!r}", name, [(topic, [0, 1, -1])])
            _fetch(run, version, f"group {name!r}, unknown topic", name, [(UNKNOWN, [0])])
            _fetch(run, version, f"group {name!r}, unknown and known topic", name, [(UNKNOWN, [0]), (topic, [0])])
            _fetch(run, version, f"group {name!r}, nothing", name, [])
            _fetch(run, version, f"group {name!r}, no partitions", name, [(topic, [])])
            _fetch(run, version, f"group {name!r}, twice", name, [(topic, [0, 0])])
            if version >= 2:
                _fetch(run, version, f"group {name!r}, all", name, ALL)
            if version >= 9:
                _fetch(run, version, f"group {name!r}, member", name, [(topic, [0])], member_id="m", member_epoch=1)
        if version >= 8:
            one = {"group_id": group, "topics": None}
            run.ask(OffsetFetchRequest, version, "no groups", groups=[])
            run.ask(OffsetFetchRequest, version, "two groups", groups=[one, {**one, "group_id": "no.such.group"}])
            run.ask(OffsetFetchRequest, version, "a group twice", groups=[one, one])


@case
def delete_offsets(run: Run) -> None:
    def ask(note: str, group: str, *topics: tuple[str, list[int]]) -> None:
        rows = [{"name": name, "partitions": [{"partition_index": i} for i in indexes]} for name, indexes in topics]
        run.ask(OffsetDeleteRequest, 0, note, group_id=group, topics=rows)

    topic, other = run.topic(2), run.topic()
    group = coordinator(run, run.new_name("group"))
    ask("unknown group", group, (topic.name, [0]))
    ask("empty group", "", (topic.name, [0]))
    ask("unknown group, unknown topic", group, ("no.such.topic", [0]))
    _commit(run, 8, "commit", group, (topic, [{}, {"partition_index": 1}]), (other, [{}]))
    ask("one", group, (topic.name, [0]))
    ask("again", group, (topic.name, [0]))
    ask("unknown partition", group, (topic.name, [0, 9]))
    ask("unknown topic", group, ("no.such.topic", [0]), (other.name, [0]))
    ask("nothing", group)
    ask("no partitions", group, (topic.name, []))
    ask("twice", group, (topic.name, [1, 1]))
    _fetch(run, 8, "what is left", group, ALL)
    run.ask(DeleteGroupsRequest, 2, "the group went with its last offset, or not", groups_names=[group])


@case
def offsets_of_deleted_groups(run: Run) -> None:
    topic = run.topic()
    group = coordinator(run, run.new_name("group"))
    _commit(run, 8, "commit", group, (topic, [{}]))
    run.ask(DeleteGroupsRequest, 2, "delete", groups_names=[group])
    _fetch(run, 8, "after the delete", group, ALL)
    _fetch(run, 8, "after the delete", group, [(topic, [0])])
    run.ask(DeleteGroupsRequest, 2, "delete again", groups_names=[group])


@case
def partly_wrong_requests_of_a_member(run: Run) -> None:
    """Commit, fetch and delete offsets with requests that mix valid and invalid partitions.

    The commits and fetches are sent both as a member of a stable group and as an unknown member.
    """
    read, other, unused = run.topic(3), run.topic(), run.topic()
    group, unknown = (coordinator(run, run.new_name("group")) for _ in range(2))
    member = Member(run, group, "first", protocols=_subscribed_to(read)).enter()
    member.sync("assigns")
    partitions: list[dict[str, Any]] = [
        {}, {"partition_index": 9}, {"partition_index": 1, "committed_metadata": "x" * 4097},
        {"partition_index": 2, "committed_offset": -7, "committed_leader_epoch": 1},
    ]  # fmt: skip
    for version in run.versions(OffsetCommitRequest):
        for note, member_id in (("member", member.member_id), ("unknown member", "other"), ("no member", "")):
            sender = _sender(1, member_id)
            _commit(run, version, f"{note}, mixed", group, (read, partitions), (UNKNOWN, [{}]),
                    (other, [{"committed_metadata": None}]), **sender)  # fmt: skip
            _commit(run, version, f"{note}, unknown topic", group, (UNKNOWN, [{}]), **sender)
            _commit(run, version, f"{note}, nothing", group, **sender)
    asked = [(read, [0, 1, 2, 9]), (UNKNOWN, [0]), (other, [0])]
    for version in run.versions(OffsetFetchRequest):
        _fetch(run, version, "mixed", group, asked)
        _fetch(run, version, "nothing", group, [])
        if version >= 8:
            topics = [{"name": t.name, "topic_id": t.topic_id, "partition_indexes": p} for t, p in asked]
            groups = [{"group_id": group, "topics": topics}, {"group_id": unknown, "topics": topics},
                      {"group_id": unknown, "topics": None}]  # fmt: skip
            run.ask(OffsetFetchRequest, version, "with an unknown group, twice", groups=groups)
        if version >= 9:
            _fetch(run, version, "member", group, [(read, [0])], member_id=member.member_id, member_epoch=1)
            _fetch(run, version, "unknown member", group, [(read, [0])], member_id="other", member_epoch=4)
    _delete(run, "mixed", group, (read, [0, 9]), (other, [0]), (UNKNOWN, [0, 1]), (unused, [0]))
    _fetch(run, 7, "after the delete", group, ALL)
    remove_members(run, group, "leave", member)


@case
def offsets_while_members_change(run: Run) -> None:
    """Commit, delete and fetch offsets in each state of a classic group.

    The states change as a second member, which subscribes to another topic, joins, and then both members leave.
    """
    topics = run.topic(), run.topic(), run.topic()
    group = coordinator(run, run.new_name("group"))
    first = Member(run, group, "first", protocols=_subscribed_to(topics[0])).enter()
    second = Member(run, group, "second", protocols=_subscribed_to(topics[1]))

    def commit_and_delete(state: str, generation: int) -> None:
        senders = {"first": (generation, first.member_id), "first, generation -1": (-1, first.member_id),
                   "second": (generation, second.member_id), "from outside": (-1, "")}  # fmt: skip
        for note, sender in senders.items():
            _commit(run, 9, f"{state}, {note}", group, *((topic, [_PLAIN]) for topic in topics), **_sender(*sender))
        _delete(run, state, group, *((topic, [0]) for topic in topics))
        _fetch(run, 7, state, group, ALL)

    commit_and_delete("completing", 1)
    first.sync("assigns")
    second.join("gets a member id")
    commit_and_delete("second is pending", 1)
    second.start_join()
    wait_for_members(run, group, 2)
    commit_and_delete("second is joining", 1)
    first.join("joins again")
    second.finish_join("joins")
    first.sync("assigns again")
    commit_and_delete("stable", 2)
    remove_members(run, group, "leave", first, second)
    commit_and_delete("empty", 3)
    _commit(run, 9, "before the group is deleted", group, (topics[0], [{}]))
    run.ask(DeleteGroupsRequest, 2, "delete", groups_names=[group])
    _fetch(run, 7, "deleted", group, ALL)
    describe_group(run, group, "deleted")


@case
def groups_without_members(run: Run) -> None:
    """Commit offsets without being a member, read them back, and describe the group that the commit created."""
    topic = run.topic()
    group = coordinator(run, run.new_name("group"))
    _commit(run, 4, "retention", group, (topic, [{}]), retention_time_ms=3600000)
    _fetch(run, 5, "retention", group, ALL)
    _commit(run, 9, "twice", group, (topic, [{"committed_offset": n, "committed_metadata": str(n)} for n in (1, 2)]))
    _fetch(run, 7, "twice", group, [(topic, [0, 0])])
    describe_group(run, group, "only offsets")
    list_groups(run, "only offsets", [group])


@case
def empty_group_id(run: Run) -> None:
    """Commit an offset for the empty group id, which creates that group, and then send other requests for it."""
    topic = run.topic()
    for _ in range(3):  # consecutive names are in different partitions, so one of them shares the coordinator of ""
        coordinator(run, run.new_name("group"))
    run.quiet(DeleteGroupsRequest, 2, groups_names=[""])  # another case may have left offsets
    _commit(run, 8, "commit", "", (topic, [{}]))
    _fetch(run, 7, "fetch", "", [(topic, [0])])
    _fetch(run, 7, "fetch all", "", ALL)
    _delete(run, "delete the offset", "", (topic, [0]))
    describe_group(run, "", "describe")
    list_groups(run, "list", [""])
    run.ask(DeleteGroupsRequest, 2, "delete", groups_names=[""])
    list_groups(run, "deleted", [""])


@case
def offsets_of_deleted_topics(run: Run) -> None:
    deleted, kept = run.topic(), run.topic()
    group = coordinator(run, run.new_name("group"))
    _commit(run, 9, "commit", group, (deleted, [{}]), (kept, [{}]))
    run.ask(DeleteTopicsRequest, 5, "delete", topic_names=[deleted.name], timeout_ms=30000)
    for _ in run.attempts("the deleted topic still has offsets"):
        if len(run.quiet(OffsetFetchRequest, 7, group_id=group, topics=None).topics) < 2:
            break
    for version in run.versions(OffsetCommitRequest, low=9):
        _commit(run, version, "deleted topic", group, (deleted, [{}]))
    for version in run.versions(OffsetFetchRequest, low=7):
        _fetch(run, version, "all", group, ALL)
        _fetch(run, version, "deleted topic", group, [(deleted, [0])])
