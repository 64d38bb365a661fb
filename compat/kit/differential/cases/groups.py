"""Cases for classic groups: finding the coordinator, joining, syncing, heartbeats, leaving, and the admin APIs."""

from __future__ import annotations

from typing import Any, cast

from compat.kit.differential.cases import case, small_groups_case
from compat.kit.differential.run import Peer, Run, Show
from klamm.kproto.messages.delete_groups import DeleteGroupsRequest
from klamm.kproto.messages.describe_configs import DescribeConfigsRequest
from klamm.kproto.messages.describe_groups import DescribeGroupsRequest
from klamm.kproto.messages.end_txn import EndTxnRequest
from klamm.kproto.messages.find_coordinator import FindCoordinatorRequest
from klamm.kproto.messages.heartbeat import HeartbeatRequest
from klamm.kproto.messages.join_group import JoinGroupRequest, JoinGroupResponse
from klamm.kproto.messages.leave_group import LeaveGroupRequest
from klamm.kproto.messages.list_groups import ListGroupsRequest
from klamm.kproto.messages.metadata import MetadataRequest
from klamm.kproto.messages.read_share_group_state import ReadShareGroupStateRequest
from klamm.kproto.messages.sync_group import SyncGroupRequest, SyncGroupResponse

MEMBER_ID_REQUIRED = 79
_SHARE_KEY = "g:AAAAAAAAAAAAAAAAAAAAAQ:0"
PROTOCOLS = [{"name": "range", "metadata": b"r"}, {"name": "roundrobin", "metadata": b"o"}]


def coordinator(run: Run, group: str) -> str:
    """Wait until a coordinator has loaded the group, and return the group's name.

    Kafka accepts every heartbeat while it is loading, so this waits until it rejects one from an unknown member.
    """
    for _ in run.attempts("a new group has no coordinator that rejects an unknown member"):
        if _has_coordinator(run, 0, group):
            answer = run.quiet(HeartbeatRequest, 4, group_id=group, generation_id=-1, member_id="x")
            if answer.error_code not in (0, 14, 15, 16):
                break
    return group


def create_internal_topics(run: Run) -> None:
    """Make the broker create its internal topics. Kafka returns a retriable error until they exist."""
    for kind, key, api in (
        (0, "g", HeartbeatRequest),
        (1, "t", EndTxnRequest),
        (2, _SHARE_KEY, ReadShareGroupStateRequest),
    ):
        if run.advertises(api) and run.advertises(FindCoordinatorRequest):
            for _ in run.attempts(f"FindCoordinator finds no coordinator of type {kind}"):
                if _has_coordinator(run, kind, key):
                    break


def _has_coordinator(run: Run, kind: int, key: str) -> bool:
    answer = run.quiet(FindCoordinatorRequest, 6, key_type=kind, key=key, coordinator_keys=[key])
    return not any(row.error_code for row in (answer, *answer.coordinators))


def join_values(group: str, member: str = "", **more: Any) -> dict[str, Any]:
    values: dict[str, Any] = {"group_id": group, "session_timeout_ms": 10000, "rebalance_timeout_ms": 10000,
                              "member_id": member, "protocol_type": "consumer", "protocols": PROTOCOLS}  # fmt: skip
    return {**values, **more}


def joined(peer: Peer, version: int, group: str, note: str = "join", **more: Any) -> Any:
    """Send JoinGroup, and repeat it with the assigned member id after MEMBER_ID_REQUIRED. Return the last response."""
    answer = peer.ask(JoinGroupRequest, version, note, **join_values(group, **more))
    if answer.error_code == MEMBER_ID_REQUIRED:
        answer = peer.ask(JoinGroupRequest, version, f"{note} again", **join_values(group, answer.member_id, **more))
    return answer


def sync_values(group: str, answer: Any, **more: Any) -> dict[str, Any]:
    rows = [{"member_id": m.member_id, "assignment": b"to " + m.metadata} for m in answer.members]
    values = {"group_id": group, "generation_id": answer.generation_id, "member_id": answer.member_id,
              "protocol_type": "consumer", "protocol_name": "range", "assignments": rows}  # fmt: skip
    return {**values, **more}


class Member:
    """A group member with its own connection, which uses the newest version of each request.

    Keyword arguments are request fields. Those of the constructor go into every JoinGroup request.
    """

    def __init__(self, run: Run, group: str, name: str, **fields: Any) -> None:
        self.member_id, self.generation = "", -1
        self._peer, self._group, self._fields = run.peer(name), group, fields
        self._instance_id = fields.get("group_instance_id")
        self._correlation_id = 0

    def enter(self) -> Member:
        """Join an empty group, and so become its leader. SyncGroup is not sent yet."""
        if self._instance_id is None:
            self.join("gets a member id")
        self.join("joins")
        return self

    def join(self, note: str, **fields: Any) -> None:
        self.start_join(**fields)
        self.finish_join(note)

    def start_join(self, **fields: Any) -> None:
        values = join_values(self._group, self.member_id, **{**self._fields, **fields})
        self._correlation_id = self._peer.send(JoinGroupRequest, 9, **values)

    def finish_join(self, note: str, show: Show | None = None) -> Any:
        """Wait for the response to `start_join`, record it for comparison, and return it.

        The member takes its id and generation from the response, unless the join was rejected.
        """
        answer = self._peer.receive(JoinGroupResponse, 9, self._correlation_id, self._named(note), show)
        if answer is not None and answer.error_code in (0, MEMBER_ID_REQUIRED):
            self.member_id, self.generation = answer.member_id, answer.generation_id
        return answer

    def sync(self, note: str, **fields: Any) -> None:
        self.start_sync(**fields)
        self.finish_sync(note)

    def start_sync(self, **fields: Any) -> None:
        protocol = {"protocol_type": self._fields.get("protocol_type", "consumer"), "protocol_name": "range"}
        values = {**self._identity(), **protocol, "assignments": [], **fields}
        self._correlation_id = self._peer.send(SyncGroupRequest, 5, **values)

    def finish_sync(self, note: str) -> None:
        self._peer.receive(SyncGroupResponse, 5, self._correlation_id, self._named(note))

    def heartbeat(self, note: str, **fields: Any) -> None:
        self._peer.ask(HeartbeatRequest, 4, self._named(note), **{**self._identity(), **fields})

    def _identity(self) -> dict[str, Any]:
        return {"group_id": self._group, "generation_id": self.generation, "member_id": self.member_id,
                "group_instance_id": self._instance_id}  # fmt: skip

    def _named(self, note: str) -> str:
        return f"{self._peer.client_id}: {note}"


def wait_for_members(run: Run, group: str, count: int) -> None:
    """Wait until the group has `count` members, which shows that their JoinGroup requests have arrived."""
    for _ in run.attempts(f"{group} does not have {count} members"):
        if len(run.quiet(DescribeGroupsRequest, 5, groups=[group]).groups[0].members) == count:
            return


def remove_members(run: Run, group: str, note: str, *members: Member) -> None:
    run.ask(LeaveGroupRequest, 5, note, group_id=group, members=[{"member_id": m.member_id} for m in members])


def describe_group(run: Run, group: str, note: str) -> None:
    run.ask(DescribeGroupsRequest, 6, note, groups=[group], include_authorized_operations=True)


def list_groups(run: Run, note: str, groups: list[str], version: int = 5, **filters: list[str]) -> None:
    """Send ListGroups, and record only the entries for `groups`, since other test cases have groups too."""

    def show(answer: Any) -> Any:
        rows = [[g.group_id, g.protocol_type, g.group_state, g.group_type] for g in answer.groups]
        return [answer.error_code, sorted(row for row in rows if row[0] in groups)]

    run.ask(ListGroupsRequest, version, note, show=show, **filters)


def _assignments(*members: Member) -> list[dict[str, Any]]:
    return [{"member_id": member.member_id, "assignment": b"part %d" % n} for n, member in enumerate(members)]


@case
def internal_topics(run: Run) -> None:
    create_internal_topics(run)
    for name in ("__consumer_offsets", "__transaction_state", "__share_group_state"):
        run.ask(MetadataRequest, 12, name, topics=[{"name": name}], allow_auto_topic_creation=False)
        asked = {"resource_type": 2, "resource_name": name, "configuration_keys": None}
        run.ask(DescribeConfigsRequest, 4, name, resources=[asked], include_synonyms=True)


@case
def find_coordinator(run: Run) -> None:
    create_internal_topics(run)
    for version in run.versions(FindCoordinatorRequest):
        for kind in (0, 1, 2, 3, -1) if version else (0,):
            for key in ("group", "", "g:AAAAAAAAAAAAAAAAAAAAAQ:0", "g:1", "a:b:c", ":AAAAAAAAAAAAAAAAAAAAAQ:0"):
                run.ask(FindCoordinatorRequest, version, f"type {kind} key {key!r}", key=key, key_type=kind,
                        coordinator_keys=[key])  # fmt: skip
        if version >= 4:
            for keys in ([], ["a", "b"], ["a", "a"]):
                run.ask(FindCoordinatorRequest, version, f"keys {keys}", key_type=0, coordinator_keys=keys)


@case
def one_member(run: Run) -> None:
    for version in run.versions(JoinGroupRequest):
        group = coordinator(run, run.new_name("group"))
        answer = joined(run.client, version, group)
        sync, beat, leave = min(version, 5), min(version, 4), min(version, 5)
        run.ask(HeartbeatRequest, beat, "before the sync", group_id=group, generation_id=answer.generation_id,
                member_id=answer.member_id)  # fmt: skip
        run.ask(SyncGroupRequest, sync, "sync", **sync_values(group, answer))
        run.ask(SyncGroupRequest, sync, "sync again", **sync_values(group, answer))
        run.ask(DescribeGroupsRequest, min(version, 6), "stable", groups=[group], include_authorized_operations=True)
        for note, generation, member in (("right", 1, answer.member_id), ("old generation", 0, answer.member_id),
                                         ("new generation", 2, answer.member_id), ("unknown member", 1, "other"),
                                         ("no member", 1, ""), ("generation -1", -1, answer.member_id)):  # fmt: skip
            run.ask(HeartbeatRequest, beat, note, group_id=group, generation_id=generation, member_id=member)
            values = sync_values(group, answer, generation_id=generation, member_id=member)
            run.ask(SyncGroupRequest, sync, note, **values)
        run.ask(JoinGroupRequest, version, "join once more", **join_values(group, answer.member_id))
        run.ask(SyncGroupRequest, sync, "sync of the old generation", **sync_values(group, answer))
        run.ask(
            SyncGroupRequest, sync, "wrong protocol", **sync_values(group, answer, generation_id=2, protocol_name="x")
        )
        run.ask(SyncGroupRequest, sync, "wrong type", **sync_values(group, answer, generation_id=2, protocol_type="x"))
        run.ask(SyncGroupRequest, sync, "null type", **sync_values(group, answer, generation_id=2, protocol_type=None))
        run.ask(SyncGroupRequest, sync, "sync of the new one", **sync_values(group, answer, generation_id=2))
        one = {"member_id": answer.member_id, "members": [{"member_id": answer.member_id, "reason": "done"}]}
        run.ask(LeaveGroupRequest, leave, "leave", group_id=group, **one)
        run.ask(LeaveGroupRequest, leave, "leave again", group_id=group, **one)
        run.ask(DescribeGroupsRequest, min(version, 6), "empty", groups=[group])


@case
def wrong_joins(run: Run) -> None:
    for version in run.versions(JoinGroupRequest):
        coordinator(run, f"{run.plan.token}any")

        def ask(note: str, version: int = version, group: str = "", **more: Any) -> None:
            run.ask(JoinGroupRequest, version, note, **{**join_values(group or run.new_name("group")), **more})

        ask("empty group", group_id="")
        ask("unknown member", member_id="no-such-member")
        for timeout in (-1, 0, 999, 1800001, 2**31 - 1):
            ask(f"session timeout {timeout}", session_timeout_ms=timeout)
        ask("no protocol type", protocol_type="")
        ask("no protocols", protocols=[])
        if version >= 5:
            ask("empty instance id", group_instance_id="")
            ask("bad instance id", group_instance_id="a/b")
            ask("long instance id", group_instance_id="x" * 250)
            ask("instance id and an unknown member", group_instance_id="static", member_id="no-such-member")
        group = coordinator(run, run.new_name("group"))
        owner = joined(run.client, version, group)
        ask("another protocol type", group=group, protocol_type="connect")
        ask("no common protocol", group=group, protocols=[{"name": "other", "metadata": b""}])
        ask("protocol twice", group=group, protocols=[*PROTOCOLS, PROTOCOLS[0]], member_id="no-such-member")
        run.ask(DescribeGroupsRequest, 5, "now", groups=[group])
        run.quiet(LeaveGroupRequest, 3, group_id=group, members=[{"member_id": owner.member_id}])


@case
def two_members(run: Run) -> None:
    for version in run.versions(JoinGroupRequest):
        group = coordinator(run, run.new_name("group"))
        first, second = run.peer("first"), run.peer("second")
        sync = min(version, 5)
        one = joined(first, version, group)
        first.ask(SyncGroupRequest, sync, "sync", **sync_values(group, one))
        identity = ""
        if version >= 4:
            identity = second.ask(JoinGroupRequest, version, "a member id", **join_values(group)).member_id
        only_range = [PROTOCOLS[0]]
        sent = second.send(JoinGroupRequest, version, **join_values(group, identity, protocols=only_range))
        for _ in run.attempts("no rebalance"):
            beat = run.quiet(HeartbeatRequest, 3, group_id=group, generation_id=1, member_id=one.member_id)
            if beat.error_code == 27:
                break
        run.ask(DescribeGroupsRequest, 5, "rebalancing", groups=[group])
        one = first.ask(JoinGroupRequest, version, "rejoin", **join_values(group, one.member_id))
        two = second.receive(JoinGroupResponse, version, sent, "the second's join")
        assert two is not None
        waiting = second.send(SyncGroupRequest, sync, **sync_values(group, two))
        first.ask(SyncGroupRequest, sync, "the leader's sync", **sync_values(group, one))
        second.receive(SyncGroupResponse, sync, waiting, "the follower's sync")
        second.ask(JoinGroupRequest, version, "the follower joins with nothing new",
                   **join_values(group, two.member_id, protocols=only_range))  # fmt: skip
        run.ask(DescribeGroupsRequest, min(version, 6), "stable", groups=[group])
        if version >= 5:
            gone = [{"member_id": one.member_id}, {"member_id": two.member_id}, {"member_id": "other"}]
            run.ask(LeaveGroupRequest, version if version < 6 else 5, "leave together", group_id=group, members=gone)
        else:
            for member in (one.member_id, two.member_id):
                run.ask(LeaveGroupRequest, min(version, 2), "leave", group_id=group, member_id=member)
        run.ask(DescribeGroupsRequest, 5, "empty", groups=[group])


@case
def static_members(run: Run) -> None:
    for version in run.versions(JoinGroupRequest, low=5):
        group = coordinator(run, run.new_name("group"))
        static = {"group_instance_id": "static"}
        sync = min(version, 5)
        one = joined(run.client, version, group, **static)
        run.ask(SyncGroupRequest, sync, "sync", **sync_values(group, one, **static))
        again = joined(run.client, version, group, "joins anew", **static)
        run.ask(DescribeGroupsRequest, 5, "replaced", groups=[group])
        for note, member, instance in (("old id", one.member_id, "static"), ("new id", again.member_id, "static"),
                                       ("new id, no instance", again.member_id, None),
                                       ("new id, unknown instance", again.member_id, "other"),
                                       ("unknown id", "other", "static")):  # fmt: skip
            run.ask(HeartbeatRequest, 4, note, group_id=group, generation_id=again.generation_id, member_id=member,
                    group_instance_id=instance)  # fmt: skip
            values = sync_values(group, again, member_id=member, group_instance_id=instance)
            run.ask(SyncGroupRequest, sync, note, **values)
        run.ask(JoinGroupRequest, version, "old id joins", **join_values(group, one.member_id, **static))
        for note, member, instance in (("unknown instance", "", "other"), ("old id", one.member_id, "static"),
                                       ("instance alone", "", "static"), ("instance again", "", "static")):  # fmt: skip
            run.ask(LeaveGroupRequest, sync, f"leave by {note}", group_id=group,
                    members=[{"member_id": member, "group_instance_id": instance}])  # fmt: skip


@case
def unknown_groups(run: Run) -> None:
    coordinator(run, f"{run.plan.token}any")
    for group in (f"{run.plan.token}no.such.group", ""):
        for version in run.versions(HeartbeatRequest):
            run.ask(HeartbeatRequest, version, f"group {group!r}", group_id=group, generation_id=1, member_id="m")
        for version in run.versions(SyncGroupRequest):
            run.ask(SyncGroupRequest, version, f"group {group!r}", group_id=group, generation_id=1, member_id="m",
                    protocol_type="consumer", protocol_name="range", assignments=[])  # fmt: skip
        for version in run.versions(LeaveGroupRequest):
            run.ask(LeaveGroupRequest, version, f"group {group!r}", group_id=group, member_id="m",
                    members=[{"member_id": "m"}])  # fmt: skip
            run.ask(LeaveGroupRequest, version, f"group {group!r}, no member", group_id=group, member_id="", members=[])
        for version in run.versions(DescribeGroupsRequest):
            for operations in (False, True):
                run.ask(DescribeGroupsRequest, version, f"group {group!r} operations {operations}", groups=[group],
                        include_authorized_operations=operations)  # fmt: skip
        for version in run.versions(DeleteGroupsRequest):
            run.ask(DeleteGroupsRequest, version, f"group {group!r}", groups_names=[group])
    for version in run.versions(DescribeGroupsRequest):
        run.ask(DescribeGroupsRequest, version, "no groups", groups=[])
        run.ask(DescribeGroupsRequest, version, "a group twice", groups=[f"{run.plan.token}a"] * 2)
    for version in run.versions(DeleteGroupsRequest):
        run.ask(DeleteGroupsRequest, version, "no groups", groups_names=[])
        run.ask(DeleteGroupsRequest, version, "a group twice", groups_names=[f"{run.plan.token}a"] * 2)


@case
def list_and_delete(run: Run) -> None:
    group = coordinator(run, run.new_name("group"))
    member = joined(run.client, 5, group)

    def listed(note: str, version: int, **filters: list[str]) -> None:
        answer = run.quiet(ListGroupsRequest, version, **filters)
        own = [(g.protocol_type, g.group_state, g.group_type) for g in answer.groups if g.group_id == group]
        run.record("ListGroups", version, f"{note} {filters}", [answer.error_code, [list(g) for g in own]])

    def list_all(note: str) -> None:
        for version in run.versions(ListGroupsRequest):
            listed(note, version)
            if version >= 4:
                for state in (
                    "Stable",
                    "stable",
                    "Empty",
                    "CompletingRebalance",
                    "PreparingRebalance",
                    "Dead",
                    "nonsense",
                ):
                    listed(note, version, states_filter=[state])
                listed(note, version, states_filter=["Stable", "Empty"])
            if version >= 5:
                for kind in ("classic", "Classic", "consumer", "share", "nonsense"):
                    listed(note, version, types_filter=[kind])

    list_all("completing")
    run.ask(SyncGroupRequest, 5, "sync", **sync_values(group, member))
    list_all("stable")
    for version in run.versions(DeleteGroupsRequest):
        run.ask(DeleteGroupsRequest, version, "not empty", groups_names=[group])
        run.ask(DeleteGroupsRequest, version, "not empty, and unknown", groups_names=[group, "no.such.group"])
    run.ask(LeaveGroupRequest, 3, "leave", group_id=group, members=[{"member_id": member.member_id}])
    list_all("empty")
    run.ask(DeleteGroupsRequest, 2, "delete", groups_names=[group])
    run.ask(DeleteGroupsRequest, 2, "delete again", groups_names=[group])
    list_all("gone")


@case
def several_groups(run: Run) -> None:
    """List and delete groups in different states with one request."""
    groups = empty, stable, unknown = [coordinator(run, run.new_name("group")) for _ in range(3)]
    remove_members(run, empty, "leave", Member(run, empty, "first").enter())
    member = Member(run, stable, "second").enter()
    member.sync("sync")
    for states in (["Empty", "STABLE"], [" empty "]):
        list_groups(run, f"states {states}", groups, 4, states_filter=states)
        for kind in ("classic", "consumer"):
            list_groups(run, f"states {states}, type {kind}", groups, states_filter=states, types_filter=[kind])
    run.ask(DescribeGroupsRequest, 6, "all, one of them twice", groups=[*groups, stable])
    run.ask(DeleteGroupsRequest, 2, "all, one of them twice", groups_names=[empty, unknown, stable, unknown])
    list_groups(run, "after the delete", groups)
    remove_members(run, stable, "leave", member)


@case
def rejected_requests_to_new_groups(run: Run) -> None:
    """Send invalid requests for groups that do not exist yet, and check whether they create the group anyway."""
    for note, fields in (("short session", {"session_timeout_ms": 5}), ("long session", {"session_timeout_ms": 10**9}),
                         ("no protocols", {"protocols": []}), ("no protocol type", {"protocol_type": ""}),
                         ("unknown member", {"member_id": "other"})):  # fmt: skip
        group = coordinator(run, run.new_name("group"))
        Member(run, group, "first").join(note, **fields)
        list_groups(run, note, [group])
        describe_group(run, group, note)
    group = coordinator(run, run.new_name("group"))
    Member(run, group, "first").sync("null protocol", generation_id=1, member_id="other", protocol_name=None)
    for version in run.versions(LeaveGroupRequest, low=3):
        members = [{"member_id": "other"}, {"member_id": "", "group_instance_id": "static"}]
        run.ask(LeaveGroupRequest, version, "by member id and by instance id", group_id=group, members=members)
    list_groups(run, "after sync and leave", [group])


@case
def null_client_id(run: Run) -> None:
    """Join with a null client id in the request header. Kafka uses the client id as the member id's prefix."""
    peer = run.peer(cast(str, None))
    for version in run.versions(JoinGroupRequest, low=3, high=4):
        group = coordinator(run, run.new_name("group"))
        member = joined(peer, version, group)
        describe_group(run, group, "joined")
        run.ask(LeaveGroupRequest, 2, "leave", group_id=group, member_id=member.member_id)


@case
def wrong_requests_of_a_member(run: Run) -> None:
    """Send invalid Heartbeat, SyncGroup and JoinGroup requests, both during a rebalance and in a stable group.

    None of them may start a new rebalance.
    """
    group = coordinator(run, run.new_name("group"))
    member = Member(run, group, "first").enter()
    identities: dict[str, dict[str, Any]] = {
        "wrong generation": {"generation_id": 7},
        "unknown member": {"member_id": "other"},
        "unknown member, wrong generation": {"member_id": "other", "generation_id": 7},
        "no member": {"member_id": ""},
        "unknown instance": {"group_instance_id": "static"},
    }

    def send_all(state: str) -> None:
        for note, fields in identities.items():
            member.heartbeat(f"{state}, {note}", **fields)
            member.sync(f"{state}, {note}", **fields)
        member.sync(f"{state}, wrong type", protocol_type="connect")
        member.sync(f"{state}, wrong protocol", protocol_name="roundrobin")
        member.join(f"{state}, unknown member", member_id="other")
        member.join(f"{state}, unknown instance", group_instance_id="static")
        member.join(f"{state}, wrong type", protocol_type="connect")
        run.ask(DeleteGroupsRequest, 2, state, groups_names=[group])
        describe_group(run, group, state)

    send_all("completing")
    member.join("joins again before the assignment")
    member.sync("assigns to an unknown member too",
                assignments=[*_assignments(member), {"member_id": "other", "assignment": b"x"}])  # fmt: skip
    member.sync("syncs again without assignments")
    send_all("stable")
    members = [{"member_id": member_id, "group_instance_id": instance} for member_id, instance in
               (("other", None), ("", "static"), ("", None), (member.member_id, "static"))]  # fmt: skip
    run.ask(LeaveGroupRequest, 5, "wrong identities", group_id=group, members=members)
    remove_members(run, group, "leave", member)
    member.heartbeat("after it left", generation_id=2)
    member.sync("after it left", generation_id=2)
    member.join("after it left")
    describe_group(run, group, "empty")


@case
def pending_member(run: Run) -> None:
    """Test a pending member: one that has received MEMBER_ID_REQUIRED, but has not joined with its new id yet.

    The group already has a leader, which prefers a different assignment protocol. The new member sends Heartbeat and
    SyncGroup while it is pending. It then completes its join, gets an assignment, and leaves.
    """
    group = coordinator(run, run.new_name("group"))
    first, second = Member(run, group, "first").enter(), Member(run, group, "second", protocols=PROTOCOLS[::-1])
    first.sync("assigns", assignments=_assignments(first))
    second.join("gets a member id")
    second.heartbeat("pending", generation_id=1)
    second.sync("pending", generation_id=1)
    describe_group(run, group, "with a pending member")
    second.join("pending, with an instance id", group_instance_id="static")
    second.start_join()
    wait_for_members(run, group, 2)
    run.ask(HeartbeatRequest, 4, "second: joining", group_id=group, generation_id=1, member_id=second.member_id)
    list_groups(run, "rebalancing", [group], 4, states_filter=["preparingrebalance "])
    first.start_join()
    protocol = getattr(first.finish_join("joins again"), "protocol_name", "range")
    second.finish_join("joins")
    second.start_sync(protocol_name=protocol)
    first.sync("assigns to both", protocol_name=protocol, assignments=_assignments(first, second))
    second.finish_sync("gets its assignment")
    remove_members(run, group, "the follower leaves", second)
    first.heartbeat("after the follower left")
    first.join("alone again")
    remove_members(run, group, "the leader leaves", first)


@case
def interrupted_rebalance(run: Run) -> None:
    """A third member joins while the second waits for SyncGroup, and then leaves while its own JoinGroup is pending.

    Both waiting requests must be aborted.
    """
    group = coordinator(run, run.new_name("group"))
    first, second, third = (Member(run, group, name) for name in ("first", "second", "third"))
    first.enter().sync("assigns", assignments=_assignments(first))
    second.join("gets a member id")
    second.start_join()
    wait_for_members(run, group, 2)
    first.join("joins again")
    second.finish_join("joins")
    second.start_sync()
    # No API shows that a SyncGroup request is waiting. If it arrives after the join, it gets the same response.
    third.join("gets a member id")
    third.start_join()
    second.finish_sync("is interrupted")
    second.heartbeat("must join again")
    remove_members(run, group, "the third leaves while it joins", third)
    third.finish_join("has left")
    describe_group(run, group, "still rebalancing")
    remove_members(run, group, "leave", first, second)


@case
def static_member_changes_protocols(run: Run) -> None:
    """Restart a static member with different metadata or protocols. It must keep one that the group supports."""
    group = coordinator(run, run.new_name("group"))

    def restart(note: str, *protocols: dict[str, Any]) -> Member:
        member = Member(run, group, "first", group_instance_id="static", protocols=list(protocols))
        member.join(note)
        describe_group(run, group, note)
        return member

    member = restart("joins", *PROTOCOLS)
    member.sync("assigns", assignments=_assignments(member))
    restart("no common protocol", {"name": "other", "metadata": b""})
    member.heartbeat("is still the member")
    restart("other metadata", {"name": "range", "metadata": b"x"}, PROTOCOLS[1]).sync("gets the old assignment")
    member = restart("another protocol is selected", PROTOCOLS[1])
    member.sync("assigns again", protocol_name="roundrobin", assignments=_assignments(member))
    remove_members(run, group, "leave", member)


@case
def static_member_replaced_in_a_rebalance(run: Run) -> None:
    """A restarted static member fences its predecessor's waiting JoinGroup or SyncGroup request."""
    group = coordinator(run, run.new_name("group"))
    leader = Member(run, group, "leader", group_instance_id="one").enter()
    leader.sync("assigns", assignments=_assignments(leader))
    first, second, third = (Member(run, group, name, group_instance_id="two") for name in ("first", "second", "third"))
    first.start_join()
    wait_for_members(run, group, 2)
    describe_group(run, group, "rebalancing")
    leader.heartbeat("must join again")
    second.start_join()
    first.finish_join("is fenced")
    leader.join("joins again")
    second.finish_join("joins")
    second.start_sync()
    # No API shows that a SyncGroup request is waiting. If it arrives after the join, it gets the same response.
    leader.heartbeat("before its assignment")
    third.start_join()
    second.finish_sync("is fenced")
    leader.heartbeat("must join a third time")
    leader.join("joins a third time")
    third.finish_join("joins")
    members = [{"member_id": member_id, "group_instance_id": instance}
               for member_id, instance in (("", "two"), ("", "other"), (leader.member_id, "one"))]  # fmt: skip
    run.ask(LeaveGroupRequest, 5, "leave", group_id=group, members=members)
    describe_group(run, group, "empty")


@case
def other_protocol_type(run: Run) -> None:
    """Describe and list a group whose members are not consumers, such as Connect workers."""
    group = coordinator(run, run.new_name("group"))
    protocols = [{"name": "default", "metadata": b"worker"}]
    member = Member(run, group, "worker", protocol_type="connect", protocols=protocols).enter()
    member.sync("assigns", protocol_name="default", assignments=_assignments(member))
    describe_group(run, group, "stable")
    list_groups(run, "stable", [group])
    remove_members(run, group, "leave", member)
    describe_group(run, group, "empty")


@small_groups_case
def full_group(run: Run) -> None:
    """Fill a group during a rebalance, so that its leader is rejected when it rejoins late.

    During a rebalance, `group.max.size` counts only the members that have already joined or rejoined.
    """

    def without_leader(answer: Any) -> Any:
        """Return a JoinGroup response's main fields without the leader id, which Kafka picks by hash order."""
        return [answer.error_code, answer.generation_id, answer.protocol_type, answer.protocol_name]

    group = coordinator(run, run.new_name("group"))
    leader = Member(run, group, "leader").enter()
    leader.sync("assigns")
    *admitted, late, pending = (Member(run, group, f"m{n}") for n in range(6))
    for member in (*admitted, late, pending):
        member.join("gets a member id")
    for member in admitted:
        member.start_join()
    wait_for_members(run, group, 5)
    late.join("is the fifth to join")
    leader.join("is too late")
    # A rejection does not complete the rebalance, but a pending member's leave does. That avoids the rebalance timeout.
    remove_members(run, group, "a rejected and a pending member leave", late, pending)
    answers = [member.finish_join("joins", without_leader) for member in admitted]
    run.record("JoinGroup", 9, "members in each response", sorted(len(each.members) for each in answers if each))
    late.join("asks for a member id in the full group", member_id="")
    leader.heartbeat("was removed")
    describe_group(run, group, "full")
    remove_members(run, group, "leave", *admitted)
