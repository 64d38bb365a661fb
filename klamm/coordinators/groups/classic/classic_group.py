"""A group that uses the classic protocol: its state, members and pending requests.

The generation, protocol, leader and assignments are persisted in the log. Pending joins and sessions exist only in the
coordinator's memory and are lost on restart, as in Kafka.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable
from enum import Enum
from operator import attrgetter
from typing import TYPE_CHECKING, Final, Protocol

from klamm.coordinators.groups.classic.classic_member import ClassicMember, Protocols, stored_member
from klamm.coordinators.groups.classic.rebalance_members import RebalanceMembers
from klamm.coordinators.groups.group import DescribedGroup, Group, Groups
from klamm.coordinators.groups.shared_values import shared_set
from klamm.coordinators.runtime.coordinator_record import CoordinatorRecord
from klamm.coordinators.runtime.partitioner import java_bucket
from klamm.kproto import errors
from klamm.kproto.errors import KafkaError, ProtocolError
from klamm.kproto.formats.consumer_protocol import ConsumerProtocolSubscription
from klamm.kproto.formats.group_records import GroupMetadataKey, GroupMetadataValue
from klamm.kproto.messages.join_group import JoinGroupResponse
from klamm.runtime.reply import Reply

if TYPE_CHECKING:
    from klamm.coordinators.runtime.changes import Changes

CONSUMER: Final = "consumer"
"""The protocol type of consumers, the only one whose metadata the coordinator can decode."""

_REBALANCE_TIMEOUT: Final[Callable[[ClassicMember], int]] = attrgetter("rebalance_timeout_ms")
_NO_STATIC_MEMBERS: Final[dict[str, str]] = {}
"""An empty dict that all groups without static members share, to save memory. Never modified."""


class ClassicSessions(Protocol):
    """The interface through which a group restarts its members' session timers."""

    def keep_alive(self, changes: Changes, group: ClassicGroup, member: ClassicMember) -> None:
        """Restart the session of a member."""


class GroupState(Enum):
    """The state of a classic group. The values are the names that clients see."""

    EMPTY = "Empty"
    PREPARING_REBALANCE = "PreparingRebalance"
    COMPLETING_REBALANCE = "CompletingRebalance"
    STABLE = "Stable"


EMPTY, PREPARING_REBALANCE, COMPLETING_REBALANCE, STABLE = GroupState


class ClassicGroup(Group):
    """A classic group. Commands modify it directly, and `restore` applies a record from the log."""

    type_name = "classic"

    __slots__ = (
        "_rebalance",
        "_sessions",
        "_subscriptions",
        "generation_id",
        "is_storing",
        "leader_id",
        "members",
        "new_member_added",
        "previous_state",
        "protocol_name",
        "protocol_type",
        "state",
        "state_timestamp_ms",
        "static_members",
    )

    def __init__(self, group_id: str, now_ms: int, sessions: ClassicSessions) -> None:
        super().__init__(group_id)
        self._sessions = sessions
        self.state = EMPTY
        self.previous_state = EMPTY
        self.state_timestamp_ms: int | None = now_ms
        self.generation_id = 0
        self.protocol_type: str | None = None
        self.protocol_name: str | None = None
        self.leader_id: str | None = None
        self.members: dict[str, ClassicMember] = {}
        """The members by member id.

        Only this class may modify the dict, because the counts in `_rebalance` must stay in sync with the members.
        """
        self._rebalance: RebalanceMembers | None = None
        """Rebalance bookkeeping, built on demand. None while no JoinGroup or SyncGroup is outstanding."""
        self.static_members = _NO_STATIC_MEMBERS
        """Instance id -> member id (KIP-345)."""
        self.new_member_added = False
        """Whether a member has joined during the initial rebalance delay. If so, the delay is extended."""
        self.is_storing = False
        """Whether this generation's assignment is appended but not yet committed."""
        self._subscriptions: tuple[bytes, ...] | frozenset[str] | None = None
        """The cache for `subscribed_topics`.

        Until that property is first read, the cache holds the members' undecoded metadata.
        """

    def transition(self, state: GroupState, now_ms: int) -> None:
        self.previous_state, self.state = self.state, state
        self.state_timestamp_ms = now_ms
        self.is_storing = False

    def restore(self, value: GroupMetadataValue) -> None:
        """Set the group's state from a log record.

        If this coordinator has just written the record, its members stay, with their pending requests and all their
        protocols. During a replay, a member may have changed since the previous record, and is then replaced.
        """
        self.protocol_type = value.protocol_type or None
        self.protocol_name = value.protocol
        self.generation_id = value.generation
        self.leader_id = value.leader
        self.state_timestamp_ms = None if value.current_state_timestamp == -1 else value.current_state_timestamp
        before, self.members = self.members, {}
        self.static_members = _NO_STATIC_MEMBERS
        has_other_members = len(before) != len(value.members)
        for saved in value.members:
            member = before.get(saved.member_id)
            if member is None or not member.is_stored_as(saved, value):
                member = stored_member(saved, value)
                has_other_members = True
            member.assignment = saved.assignment
            self.members[saved.member_id] = member
            if member.group_instance_id is not None:
                self._note_static(member)
        if has_other_members:
            self._recount()
        self._rest()
        self.previous_state, self.state = self.state, STABLE if self.members else EMPTY
        self._note_subscriptions()

    # Rebalance bookkeeping

    @property
    def rebalance(self) -> RebalanceMembers:
        if self._rebalance is None:
            self._rebalance = RebalanceMembers(self.members.values())
        return self._rebalance

    def _recount(self) -> None:
        """Rebuild `_rebalance` after a log record has replaced the members. Pending joins and syncs are kept."""
        before = self._rebalance
        if before is not None:
            self._rebalance = None
            self.rebalance.pending_join, self.rebalance.pending_sync = before.pending_join, before.pending_sync

    def _rest(self) -> None:
        """Drop the rebalance bookkeeping if the rebalance is over, to save memory."""
        if self._rebalance is not None and self._rebalance.is_over:
            self._rebalance = None

    def synced(self, member_id: str) -> bool:
        """Record a member's SyncGroup. Return whether all members have now synced."""
        if self._rebalance is None:
            return True
        pending = self._rebalance.pending_sync
        pending.pop(member_id, None)
        if self.state is STABLE:
            self._rest()
        return not pending

    # Members

    def add(self, member: ClassicMember) -> None:
        """Add a member. The first member sets the protocol type. The member becomes leader if there is none."""
        if not self.members:
            self.protocol_type = member.protocol_type
        if self.leader_id is None:
            self.leader_id = member.member_id
        self._note_static(member)
        rebalance = self.rebalance
        self.members[member.member_id] = member
        rebalance.add(member)
        rebalance.pending_join.pop(member.member_id, None)

    def _note_static(self, member: ClassicMember) -> None:
        if member.group_instance_id is not None:
            if not self.static_members:
                self.static_members = {}
            self.static_members[member.group_instance_id] = member.member_id

    def remove(self, member_id: str) -> None:
        """Remove a member or a pending member id. If it was the leader, the oldest remaining member takes over."""
        rebalance, member = self.rebalance, self.members.pop(member_id, None)
        if member is not None:
            rebalance.remove(member)
            if member.group_instance_id is not None:
                self.static_members.pop(member.group_instance_id, None)
        if self.leader_id == member_id:
            self.leader_id = next(iter(self.members), None)
        rebalance.pending_join.pop(member_id, None)
        rebalance.pending_sync.pop(member_id, None)

    def replace_static(self, instance_id: str, new_member_id: str) -> ClassicMember:
        """Replace a static member with a new member that has the same instance id.

        The old member's pending requests fail.
        """
        old_id = self.static_members[instance_id]
        old = self.members[old_id]
        self.respond_to_join(old, join_error(errors.FENCED_INSTANCE_ID, old_id))
        old.respond_to_sync(errors.FENCED_INSTANCE_ID)
        new = ClassicMember(
            new_member_id,
            instance_id,
            old.client_id,
            old.client_host,
            old.rebalance_timeout_ms,
            old.session_timeout_ms,
            old.protocol_type,
            old.protocols,
            old.assignment,
        )
        rebalance = self.rebalance
        # Keep the position in the dict, which is ordered by join time.
        self.members = {new.member_id if k == old_id else k: new if k == old_id else m for k, m in self.members.items()}
        rebalance.remove(old)
        rebalance.add(new)
        if self.leader_id == old_id:
            self.leader_id = new_member_id
        rebalance.pending_sync.pop(old_id, None)
        self._note_static(new)
        return new

    def restore_static(self, old: ClassicMember) -> None:
        """Put the static member `old` back into the group.

        This undoes `replace_static` if the new member id could not be persisted.
        """
        assert old.group_instance_id is not None
        self.rebalance.remove(self.replace_static(old.group_instance_id, old.member_id))
        self.members[old.member_id] = old
        self.rebalance.add(old)

    def update(self, member: ClassicMember, protocols: Protocols) -> None:
        """Change the protocols of a member."""
        if protocols.keys() == member.protocols.keys():
            member.protocols = protocols
            return
        rebalance = self.rebalance
        rebalance.remove(member)
        member.protocols = protocols
        rebalance.add(member)

    def await_join(self, member: ClassicMember) -> Reply[JoinGroupResponse]:
        """Mark the member as joined, and return the pending reply to its JoinGroup."""
        if member.join_reply is None:
            self.rebalance.joining += 1
            member.join_reply = Reply()
        return member.join_reply

    def respond_to_join(self, member: ClassicMember, response: JoinGroupResponse | None) -> None:
        """Answer the member's pending JoinGroup, if it has one.

        If `response` is None, the JoinGroup only stops counting as pending, and the caller must resolve its reply.
        """
        reply = member.join_reply
        if reply is not None:
            self.rebalance.joining -= 1
            member.join_reply = None
            if response is not None:
                reply.resolve(response)

    def check_member(self, member_id: str, instance_id: str | None) -> int:
        """Return UNKNOWN_MEMBER_ID or FENCED_INSTANCE_ID if the ids do not match a member, otherwise NONE."""
        if instance_id is not None:
            known = self.static_members.get(instance_id)
            if known is None:
                return errors.UNKNOWN_MEMBER_ID
            if known != member_id:
                return errors.FENCED_INSTANCE_ID
        return errors.NONE if member_id in self.members else errors.UNKNOWN_MEMBER_ID

    @property
    def joining_count(self) -> int:
        return self.rebalance.joining

    @property
    def has_all_joined(self) -> bool:
        rebalance = self.rebalance
        return not rebalance.pending_join and rebalance.joining == len(self.members)

    @property
    def rebalance_timeout_ms(self) -> int:
        """The longest rebalance timeout of any member."""
        return max(map(_REBALANCE_TIMEOUT, self.members.values()), default=0)

    @property
    def can_rebalance(self) -> bool:
        return self.state in (EMPTY, COMPLETING_REBALANCE, STABLE)

    def elect_joined_leader(self) -> bool:
        """Elect a new leader if the current one has not rejoined. Return False if no member has rejoined."""
        if self.leader_id is None:
            return False
        if self.members[self.leader_id].join_reply is None:
            joined = next((m.member_id for m in self.members.values() if m.join_reply is not None), None)
            if joined is None:
                return False
            self.leader_id = joined
        return True

    # Protocols

    def supports(self, protocol_type: str, protocols: Protocols) -> bool:
        """Return whether a member that supports `protocols` can join.

        It can join only if at least one of these protocols is also supported by all current members.
        """
        if self.state is EMPTY:
            return bool(protocol_type) and bool(protocols)
        return protocol_type == self.protocol_type and any(map(self.rebalance.is_common, protocols))

    def select_protocol(self) -> str:
        """Return the common protocol with the most votes. Each member votes for its most preferred candidate.

        As in Kafka, ties are broken by the iteration order of a Java `HashMap`.
        """
        members = self.members.values()
        first = next(iter(members))
        candidates = [name for name in first.protocols if self.rebalance.is_common(name)]
        votes = dict.fromkeys(candidates, 0)
        if len(candidates) == 1:
            return candidates[0]
        for member in members:
            for name in member.protocols:
                if name in votes:
                    votes[name] += 1
                    break
        return min(votes, key=lambda name: (-votes[name], java_bucket(name)))

    def next_generation(self, now_ms: int) -> None:
        """End the join phase: bump the generation and select a protocol, or become Empty if no member is left."""
        self.generation_id += 1
        self.protocol_name = self.select_protocol() if self.members else None
        self._note_subscriptions()
        self.transition(COMPLETING_REBALANCE if self.members else EMPTY, now_ms)
        self.rebalance.pending_sync.clear()

    def _note_subscriptions(self) -> None:
        name = self.protocol_name
        if self.protocol_type != CONSUMER or (name is None and self.members):
            self._subscriptions = None
        else:
            self._subscriptions = tuple([member.protocols.get(name or "", b"") for member in self.members.values()])

    @property
    def subscribed_topics(self) -> frozenset[str] | None:
        """The topics that the members subscribe to, or None if their metadata cannot be decoded as a consumer's."""
        if isinstance(self._subscriptions, tuple):
            self._subscriptions = _topics_in(set(self._subscriptions))
        return self._subscriptions

    # The `Group` interface

    @property
    def is_empty(self) -> bool:
        return self.state is EMPTY

    @property
    def listed_protocol_type(self) -> str:
        return self.protocol_type or ""

    @property
    def _committed_state(self) -> GroupState:
        """The state shown to clients. A group is only reported as Stable once its assignment is committed."""
        return COMPLETING_REBALANCE if self.is_storing and self.state is STABLE else self.state

    @property
    def state_name(self) -> str:
        return self._committed_state.value

    def describe(self) -> DescribedGroup:
        # The protocol, and with it the meaning of the metadata, is not settled before the group is stable.
        state = self._committed_state
        protocol = self.protocol_name if state is STABLE else None
        return DescribedGroup(
            error_code=errors.NONE,
            group_id=self.group_id,
            group_state=state.value,
            protocol_type=self.protocol_type or "",
            protocol_data=protocol or "",
            members=[
                DescribedGroup.DescribedGroupMember(
                    member_id=m.member_id,
                    group_instance_id=m.group_instance_id,
                    client_id=m.client_id,
                    client_host=m.client_host,
                    member_metadata=m.metadata(protocol),
                    member_assignment=m.assignment if state is self.state else b"",
                )
                for m in self.members.values()
            ],
        )

    def is_subscribed(self, topic: str) -> bool:
        """Return whether any member subscribes to `topic`.

        If the subscriptions cannot be decoded, a group of consumers is assumed to subscribe to every topic.
        """
        if self.subscribed_topics is None:
            return self.protocol_type == CONSUMER
        return topic in self.subscribed_topics

    def validate_commit(self, member_id: str, instance_id: str | None, epoch: int) -> None:
        self.validate_transactional_commit(member_id, instance_id, epoch)
        if epoch < 0 and not member_id and instance_id is None and self.state is not EMPTY:
            raise KafkaError(errors.UNKNOWN_MEMBER_ID)
        if self.state is COMPLETING_REBALANCE:
            raise KafkaError(errors.REBALANCE_IN_PROGRESS)

    def validate_transactional_commit(self, member_id: str, instance_id: str | None, epoch: int) -> None:
        if epoch < 0 and self.state is EMPTY:
            return  # a consumer that does not use the group protocol, or an administrator
        if epoch >= 0 or member_id or instance_id is not None:
            if code := self.check_member(member_id, instance_id):
                raise KafkaError(code)
            if epoch != self.generation_id:
                raise KafkaError(errors.ILLEGAL_GENERATION)

    def committed(self, changes: Changes, member_id: str) -> None:
        member = self.members.get(member_id)
        if member is not None and self.state in (STABLE, PREPARING_REBALANCE):
            self._sessions.keep_alive(changes, self, member)

    def validate_fetch(self, member_id: str | None, epoch: int) -> None:
        """Accept every OffsetFetch, because classic groups do not check which member sent it."""

    def validate_offset_delete(self) -> None:
        if self.state is not EMPTY and self.protocol_type != CONSUMER:
            raise KafkaError(errors.NON_EMPTY_GROUP)

    def validate_delete(self) -> None:
        if self.state is not EMPTY:
            raise KafkaError(errors.NON_EMPTY_GROUP)

    def tombstones(self) -> list[CoordinatorRecord]:
        return [CoordinatorRecord(GroupMetadataKey(group=self.group_id), None)]

    def unloaded(self, code: int) -> None:
        for member in self.members.values():
            self.respond_to_join(member, join_error(code, member.member_id))
            member.respond_to_sync(code)

    def expiry_start_ms(self, commit_ms: int) -> int | None:
        """Return when an offset's retention period starts, or None if the offset cannot expire now.

        - If the group has never had members, the period starts at the commit.
        - If the group is empty, the period starts when the group became empty.
        - If the group is stable and its members are consumers, the period starts at the commit. In such a group, only
          the
          offsets of topics without subscribers expire.
        """
        if self.protocol_type is None:
            return commit_ms
        if self.state is EMPTY:
            return commit_ms if self.state_timestamp_ms is None else self.state_timestamp_ms
        if self.state is STABLE and self.protocol_type == CONSUMER and self.subscribed_topics is not None:
            return commit_ms
        return None


def _topics_in(subscriptions: Iterable[bytes]) -> frozenset[str] | None:
    topics: set[str] = set()
    for metadata in subscriptions:
        try:
            # An int16 version comes first. Every version begins with the fields of version 0.
            topics.update(ConsumerProtocolSubscription.decode(metadata[2:], 0).topics)
        except ProtocolError:
            return None
    return shared_set(topics)


def classic_group(groups: Groups, group_id: str) -> ClassicGroup | None:
    """Return the group with this id if it is a classic group, otherwise None."""
    group = groups.get(group_id)
    return group if isinstance(group, ClassicGroup) else None


def join_error(code: int, member_id: str) -> JoinGroupResponse:
    """Build a JoinGroup error response.

    The protocol name in the response is null. Versions below 7 do not allow that, so the request handler replaces it
    for those versions.
    """
    return JoinGroupResponse(error_code=code, protocol_name=None, leader="", member_id=member_id, members=[])
