"""Cases that commit offsets and use classic, consumer and share groups in the way that real clients do.

`application.py` has the rules that all `everyday.*` cases follow.
"""

from __future__ import annotations

from collections.abc import Sequence
from functools import partial
from itertools import count
from typing import Any

from compat.kit.differential.cases.application import (
    GROUP,
    App,
    any_error,
    everyday,
    leader_epoch,
    offset_rows,
)
from compat.kit.differential.run import NotServed, Peer, SetupFailed, Topic, batch
from klamm.kproto import errors
from klamm.kproto.formats.consumer_protocol import ConsumerProtocolAssignment, ConsumerProtocolSubscription
from klamm.kproto.messages.consumer_group_heartbeat import ConsumerGroupHeartbeatRequest
from klamm.kproto.messages.find_coordinator import FindCoordinatorRequest
from klamm.kproto.messages.heartbeat import HeartbeatRequest
from klamm.kproto.messages.join_group import JoinGroupRequest, JoinGroupResponse
from klamm.kproto.messages.leave_group import LeaveGroupRequest
from klamm.kproto.messages.metadata import MetadataRequest
from klamm.kproto.messages.offset_commit import OffsetCommitRequest
from klamm.kproto.messages.offset_fetch import OffsetFetchRequest
from klamm.kproto.messages.share_acknowledge import ShareAcknowledgeRequest
from klamm.kproto.messages.share_fetch import ShareFetchRequest
from klamm.kproto.messages.share_group_heartbeat import ShareGroupHeartbeatRequest
from klamm.kproto.messages.sync_group import SyncGroupRequest, SyncGroupResponse
from klamm.kproto.schema import Message
from klamm.kproto.uuids import uuid_text


@everyday(FindCoordinatorRequest, OffsetCommitRequest, OffsetFetchRequest)
def committed_offsets(app: App) -> None:
    """A consumer that assigns its partitions itself commits offsets and reads them back."""
    topic, group, other = app.filled_topic(), app.find_coordinator(GROUP, "group"), app.run.new_name("group")
    app.committed("a new group", group, topic)
    for offset, note in ((5, "the first commit"), (9, "a later offset"), (3, "an earlier offset, after a seek")):
        app.commit(note, group, topic, offset)
        app.committed(f"after {note}", group, topic)
    app.committed("another group", other, topic)


@everyday(OffsetCommitRequest, OffsetFetchRequest)
def offsets_of_several_partitions(app: App) -> None:
    """A consumer commits all of its partitions in one request, and an admin client lists the group's offsets."""
    topics, group = [app.filled_topic(), app.filled_topic()], app.find_coordinator(GROUP, "group")
    rows = [
        {
            "name": topic.name,
            "topic_id": topic.topic_id,
            "partitions": [
                {"partition_index": index, "committed_offset": first + index, "committed_metadata": None}
                for index in range(2)
            ],
        }
        for first, topic in zip((1, 3), topics, strict=True)
    ]
    app.ask(OffsetCommitRequest, "two topics with two partitions", group_id=group, topics=rows)
    app.committed("the second topic", group, topics[1])
    if app.versions[OffsetFetchRequest] >= 2:
        app.committed("all offsets of the group", group, None)


class _Consumer:
    """A member of a classic group. It accepts any member id, leader and generation number that clients accept."""

    def __init__(self, app: App, group: str, topic: Topic, name: str, instance_id: str | None = None) -> None:
        self._app, self._group, self._topic, self._name = app, group, topic, name
        self._static = {"group_instance_id": instance_id} if instance_id else {}
        self._peer: Peer = app.run.peer(name)
        self.member_id, self.generation, self._is_leader, self._pending = "", -1, False, 0

    @property
    def _identity(self) -> dict[str, Any]:
        return {"group_id": self._group, "generation_id": self.generation, "member_id": self.member_id, **self._static}

    def _join_values(self) -> dict[str, Any]:
        topics = ConsumerProtocolSubscription(topics=[self._topic.name], user_data=self._name.encode())
        subscription = b"\0\0" + topics.encode(0)
        return {"group_id": self._group, "member_id": self.member_id, "session_timeout_ms": 10000,
                "rebalance_timeout_ms": 10000, "protocol_type": "consumer",
                "protocols": [{"name": "range", "metadata": subscription}], **self._static}  # fmt: skip

    def join_alone(self) -> bool:
        """Join an empty group. Return whether the server first responded with MEMBER_ID_REQUIRED (KIP-394)."""
        answer = self._app.quiet(JoinGroupRequest, **self._join_values())
        if needs_member_id := answer.error_code == errors.MEMBER_ID_REQUIRED:
            self.member_id = answer.member_id
            answer = self._app.quiet(JoinGroupRequest, **self._join_values())
        version = self._app.versions[JoinGroupRequest]
        self._app.run.record("JoinGroup", version, f"{self._name} joins alone", self._shown(answer, [self]))
        self._take(answer)
        return bool(needs_member_id)

    def replace(self, old: _Consumer) -> None:
        """Join with the same instance id as the static member `old`, in order to replace it.

        Only the error code is compared, because a server may or may not start a new generation.
        """
        answer = self._app.ask(JoinGroupRequest, f"{self._name} replaces {old._name}", **self._join_values(),
                               show=lambda answer: {"errorCode": answer.error_code})  # fmt: skip
        self._take(answer)

    def ask_for_member_id(self) -> None:
        self.member_id = self._app.quiet(JoinGroupRequest, **self._join_values()).member_id

    def begin_join(self) -> None:
        self._pending = self._peer.send(JoinGroupRequest, self._app.versions[JoinGroupRequest], **self._join_values())

    def end_join(self, note: str, members: Sequence[_Consumer]) -> None:
        version, show = self._app.versions[JoinGroupRequest], partial(self._shown, members=members)
        self._take(self._peer.receive(JoinGroupResponse, version, self._pending, f"{self._name} joins {note}", show))

    def _shown(self, answer: Any, members: Sequence[_Consumer]) -> dict[str, Any]:
        """Reduce a JoinGroup response to the parts that must be the same on every server.

        For example, the leader must get all members' subscriptions, and the other members must get none.
        """
        subscriptions = sorted(bytes(row.metadata).hex() for row in answer.members)
        expected = sorted(member._join_values()["protocols"][0]["metadata"].hex() for member in members)
        is_right = subscriptions == (expected if answer.leader == answer.member_id else [])
        return {
            "errorCode": answer.error_code,
            "generationId": "<higher than before>" if answer.generation_id > self.generation else "<not higher>",
            "protocolName": answer.protocol_name,
            "protocolType": "consumer" if answer.protocol_type is None else answer.protocol_type,
            "members": "<all subscriptions, for the leader only>" if is_right else subscriptions,
        }

    def _take(self, answer: Any) -> None:
        if answer is None or answer.error_code:
            raise SetupFailed("a member cannot join")
        self.member_id, self.generation = answer.member_id, answer.generation_id
        self._is_leader = answer.leader == answer.member_id

    def begin_sync(self, *members: _Consumer) -> None:
        shares = [[0, 1]] if len(members) == 1 else [[0], [1]]
        rows = [
            {"member_id": one.member_id, "assignment": _assignment(self._topic, share)}
            for one, share in zip(members, shares, strict=True)
        ]
        values = {"protocol_type": "consumer", "protocol_name": "range", "assignments": rows if self._is_leader else []}
        self._pending = self._peer.send(
            SyncGroupRequest, self._app.versions[SyncGroupRequest], **values, **self._identity
        )

    def end_sync(self, note: str) -> None:
        version = self._app.versions[SyncGroupRequest]
        self._peer.receive(SyncGroupResponse, version, self._pending, f"{self._name} syncs {note}")

    def heartbeat(self, note: str) -> None:
        self._app.ask(HeartbeatRequest, f"{self._name}: {note}", **self._identity)

    def await_rebalance(self, note: str) -> None:
        for _ in self._app.run.patient_attempts():
            if self._app.quiet(HeartbeatRequest, **self._identity).error_code:
                break
        self.heartbeat(note)

    def commit(self, note: str, topic: Topic, offset: int, generations_ago: int = 0) -> None:
        identity = {"member_id": self.member_id, "generation_id_or_member_epoch": self.generation - generations_ago}
        self._app.commit(f"{self._name}: {note}", self._group, topic, offset, **identity)

    def leave(self) -> None:
        self._app.ask(LeaveGroupRequest, f"{self._name} leaves", group_id=self._group, member_id=self.member_id,
                      members=[{"member_id": self.member_id}])  # fmt: skip


def _assignment(topic: Topic, partitions: list[int]) -> bytes:
    row = ConsumerProtocolAssignment.TopicPartition(topic=topic.name, partitions=partitions)
    return b"\0\0" + ConsumerProtocolAssignment(assigned_partitions=[row]).encode(0)


def _finish_rebalance(note: str, *members: _Consumer) -> None:
    for member in members:
        member.end_join(note, members)
    _sync(note, *members)


def _sync(note: str, *members: _Consumer) -> None:
    for member in sorted(members, key=lambda one: one._is_leader):
        member.begin_sync(*members)
    for member in members:
        member.end_sync(note)
    for member in members:
        member.heartbeat(f"stable, {note}")


@everyday(JoinGroupRequest, SyncGroupRequest, HeartbeatRequest, LeaveGroupRequest)
def rebalance(app: App) -> None:
    """A second consumer joins a classic group, and leaves it again."""
    topic, group = app.filled_topic(), app.find_coordinator(GROUP, "group")
    first, second = _Consumer(app, group, topic, "first"), _Consumer(app, group, topic, "second")
    needs_member_ids = first.join_alone()
    _sync("alone", first)
    first.commit("a commit in a stable group", topic, 1)
    if needs_member_ids:
        second.ask_for_member_id()
    second.begin_join()
    first.await_rebalance("another member has joined")
    first.commit("a commit before it rejoins", topic, 2)
    first.begin_join()
    _finish_rebalance("as one of two", first, second)
    first.commit("a commit of an earlier generation", topic, 3, generations_ago=1)
    app.committed("after the rebalance", group, topic)
    second.leave()
    first.await_rebalance("another member has left")
    second.heartbeat("after it has left")
    first.begin_join()
    _finish_rebalance("alone again", first)
    first.leave()


@everyday()
def static_member(app: App) -> None:
    """A static member (KIP-345) restarts, and gets its partitions back."""
    versions: dict[type[Message], int] = {JoinGroupRequest: 5, SyncGroupRequest: 3, HeartbeatRequest: 3}
    if not all(app.run.plan.allows(api, version) for api, version in versions.items()):
        raise NotServed("JoinGroup v5, SyncGroup v3 and Heartbeat v3 are not advertised by both servers")
    app.versions |= versions
    topic, group = app.filled_topic(), app.find_coordinator(GROUP, "group")
    old, new = (_Consumer(app, group, topic, name, "instance") for name in ("the old process", "the new process"))
    old.join_alone()
    _sync("alone", old)
    new.replace(old)
    _sync("after the restart", new)
    old.heartbeat("after it was replaced")
    leaving = [{"member_id": new.member_id, "group_instance_id": "instance"}]  # so that the group can be deleted
    app.run.quiet(LeaveGroupRequest, 3, group_id=group, member_id=new.member_id, members=leaving)


class _CurrentConsumer(_Consumer):
    """A member that subscribes in format 3 (KIP-881), and says why it joins and leaves (KIP-800)."""

    def _join_values(self) -> dict[str, Any]:
        subscription = b"\0\3" + ConsumerProtocolSubscription(topics=[self._topic.name]).encode(3)
        protocols = [{"name": "range", "metadata": subscription}]
        reason = "it has received a member id" if self.member_id else ""
        return super()._join_values() | {"protocols": protocols, "reason": reason}

    def leave(self) -> None:
        members = [{"member_id": self.member_id, "reason": "the consumer is closing"}]
        note = "leaving with a reason"
        self._app.ask(LeaveGroupRequest, note, group_id=self._group, member_id=self.member_id, members=members)


def _offsets_of_member(app: App, note: str, group: str, topic: Topic, member_id: str, epoch: int) -> None:
    topics = [{"name": topic.name, "topic_id": topic.topic_id, "partition_indexes": [0]}]
    groups = [{"group_id": group, "member_id": member_id, "member_epoch": epoch, "topics": topics}]
    app.ask(OffsetFetchRequest, note, groups=groups, require_stable=True)


@everyday(
    JoinGroupRequest, SyncGroupRequest, HeartbeatRequest, LeaveGroupRequest, OffsetCommitRequest, OffsetFetchRequest
)
def current_classic_member(app: App) -> None:
    """A member of a classic group fills the optional fields that current clients fill."""
    topic = app.filled_topic()
    group = app.find_coordinator(GROUP, "group")
    with_epoch = offset_rows(topic, 2)
    with_epoch[0]["partitions"][0]["committed_leader_epoch"] = leader_epoch(app, topic)
    member = _CurrentConsumer(app, group, topic, "member")
    member.join_alone()
    _sync("alone", member)
    member.commit("a commit", topic, 1)
    app.committed("stable offsets", group, topic, require_stable=True)
    if app.versions[OffsetFetchRequest] >= 9:
        _offsets_of_member(app, "offsets with the member id", group, topic, member.member_id, member.generation)
    identity = {"member_id": member.member_id, "generation_id_or_member_epoch": member.generation}
    app.ask(OffsetCommitRequest, "a commit with the leader epoch", group_id=group, topics=with_epoch, **identity)
    member.leave()


def _reconcile(app: App, note: str, group: str, topic: Topic, members: dict[str, dict[str, Any]]) -> None:
    """Send heartbeats until the topic's two partitions are evenly assigned, or one of them has two owners.

    Only the combined list of owned partitions is compared. Which member gets which partition, and after how many
    heartbeats, is up to the server.
    """
    for _ in app.run.attempts("the members of a consumer group get no balanced assignment"):
        for member_id, state in members.items():
            rows = [{"topic_id": topic.topic_id, "partitions": state["owned"]}] if state["owned"] else []
            answer = app.quiet(ConsumerGroupHeartbeatRequest, group_id=group, member_id=member_id,
                               member_epoch=state["epoch"], rebalance_timeout_ms=30000, topic_partitions=rows,
                               subscribed_topic_names=None if state["epoch"] else [topic.name])  # fmt: skip
            if answer.error_code:
                raise SetupFailed("a heartbeat fails")
            state["epoch"] = answer.member_epoch
            if answer.assignment is not None:
                state["owned"] = [index for row in answer.assignment.topic_partitions for index in row.partitions]
        owned = sorted(index for state in members.values() for index in state["owned"])
        if len(owned) != len(set(owned)) or all(len(state["owned"]) == 2 // len(members) for state in members.values()):
            break
    app.run.record("ConsumerGroupHeartbeat", app.versions[ConsumerGroupHeartbeatRequest], note, {"owners": owned})


@everyday(ConsumerGroupHeartbeatRequest)
def consumer_group(app: App) -> None:
    """A second member joins a group of the consumer protocol (KIP-848), and leaves it again."""
    topic, group = app.filled_topic(), app.find_coordinator(GROUP, "group")
    first, second = (uuid_text(bytes([number]) * 16) for number in (1, 2))
    members: dict[str, dict[str, Any]] = {first: {"epoch": 0, "owned": []}}
    _reconcile(app, "one member", group, topic, members)
    members[second] = {"epoch": 0, "owned": []}
    _reconcile(app, "two members", group, topic, members)
    app.ask(ConsumerGroupHeartbeatRequest, "a member leaves", group_id=group, member_id=second, member_epoch=-1,
            show=lambda answer: {"errorCode": answer.error_code})  # fmt: skip
    del members[second]
    _reconcile(app, "one member again", group, topic, members)
    app.versions |= {OffsetCommitRequest: 9}
    app.commit("a member's commit", group, topic, 5, member_id=first,
               generation_id_or_member_epoch=members[first]["epoch"])  # fmt: skip
    app.committed("after a member's commit", group, topic)


@everyday(ConsumerGroupHeartbeatRequest)
def current_consumer_member(app: App) -> None:
    """Members of KIP-848 groups fill the optional fields that current clients fill."""
    topic = app.filled_topic()
    member_id = uuid_text(b"\1" * 16)
    heartbeat = partial(app.ask, ConsumerGroupHeartbeatRequest, show=any_error, member_id=member_id)
    joining = {"rebalance_timeout_ms": 30000, "subscribed_topic_names": [topic.name], "topic_partitions": []}
    for note, fields in (
        ("an assignor", {"server_assignor": "range"}),
        ("an empty regex", {"subscribed_topic_regex": ""}),
    ):
        group = app.find_coordinator(GROUP, "group")
        heartbeat(f"joining with {note}", group_id=group, **joining, **fields)
        heartbeat("leaving", group_id=group, member_epoch=-1)
    group = app.find_coordinator(GROUP, "group")
    state: dict[str, Any] = {"epoch": 0, "owned": []}
    _reconcile(app, "one member", group, topic, {member_id: state})
    for version in app.run.versions(OffsetCommitRequest, low=9):
        app.versions |= {OffsetCommitRequest: version}
        app.commit("a commit", group, topic, 5, member_id=member_id, generation_id_or_member_epoch=state["epoch"])
    for version in app.run.versions(OffsetFetchRequest, low=9):
        app.versions |= {OffsetFetchRequest: version}
        _offsets_of_member(app, "offsets with the member id", group, topic, member_id, state["epoch"])
    heartbeat("leaving without topics", group_id=group, member_epoch=-1, subscribed_topic_names=[])


@everyday()
def assigned_topic_id(app: App) -> None:
    """A KIP-848 assignment has only topic ids, so a member looks up their names."""
    run = app.run
    if not (run.advertises(ConsumerGroupHeartbeatRequest) and run.plan.allows(MetadataRequest, 12)):
        raise NotServed("ConsumerGroupHeartbeat and Metadata v12 are not advertised by both servers")
    topics = [{"name": None, "topic_id": run.topic().topic_id}]
    for version in run.versions(MetadataRequest, low=12):
        run.ask(MetadataRequest, version, "a topic by its id", topics=topics, allow_auto_topic_creation=False)


@everyday(ShareFetchRequest, ShareGroupHeartbeatRequest, ShareAcknowledgeRequest)
def share_group(app: App) -> None:
    """A share consumer (KIP-932) accepts one record and releases another, which it then gets again."""
    topic, group = app.run.topic(), app.find_coordinator(GROUP, "group")
    member, epoch = {"group_id": group, "member_id": uuid_text(b"\1" * 16)}, 0
    for _ in app.run.attempts("the member of a share group gets no assignment"):
        answer = app.quiet(
            ShareGroupHeartbeatRequest, member_epoch=epoch, subscribed_topic_names=[topic.name], **member
        )
        epoch = answer.member_epoch
        if answer.assignment is not None and answer.assignment.topic_partitions:
            break
    session = _ShareSession(app, topic, member)
    session.fetch()  # the group starts at the end of the log
    app.run.produce(topic, batch(b"accepted", b"released"))
    session.receive("new records")
    session.acknowledge("an accepted and a released record", [1, 2])
    session.receive("the released record")
    app.quiet(ShareGroupHeartbeatRequest, member_epoch=-1, **member)


class _ShareSession:
    def __init__(self, app: App, topic: Topic, member: dict[str, str]) -> None:
        self._app, self._topic, self._member, self._epochs = app, topic, member, count()

    def _values(self, **partition: Any) -> dict[str, Any]:
        topics = [{"topic_id": self._topic.topic_id, "partitions": [{"partition_index": 0, **partition}]}]
        return {**self._member, "share_session_epoch": next(self._epochs), "topics": topics}

    def fetch(self) -> list[Any]:
        """Send ShareFetch, and return the offset ranges that this member has acquired."""
        limits = {"max_wait_ms": 300, "min_bytes": 1, "max_records": 500, "batch_size": 500}
        answer = self._app.quiet(ShareFetchRequest, **limits, **self._values())
        if answer.error_code:
            raise SetupFailed("a share fetch fails")
        return [each for topic in answer.responses for row in topic.partitions for each in row.acquired_records]

    def receive(self, note: str) -> None:
        ranges = next(filter(None, (self.fetch() for _ in self._app.run.patient_attempts())), [])
        rows = [
            {"firstOffset": offset, "deliveryCount": each.delivery_count}
            for each in ranges
            for offset in range(each.first_offset, min(each.last_offset, each.first_offset + 9) + 1)
        ]
        self._app.run.record("ShareFetch", self._app.versions[ShareFetchRequest], note, {"acquiredRecords": rows})

    def acknowledge(self, note: str, types: list[int]) -> None:
        rows = [{"first_offset": 0, "last_offset": len(types) - 1, "acknowledge_types": types}]
        self._app.ask(ShareAcknowledgeRequest, note, **self._values(acknowledgement_batches=rows))
