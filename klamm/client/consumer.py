"""A consumer that reads topics on its own, or as a member of a classic group.

It can share a group with any consumer that supports the range assignor, as all common clients do.
"""

from __future__ import annotations

import struct
from collections.abc import Collection, Mapping, Sequence
from typing import Any, Final

from klamm.client.completeness import partition_names
from klamm.client.groups import CONSUMER, assigned_partitions, commit_offsets, committed_offsets
from klamm.client.offsets import EARLIEST, LATEST, Position, find_positions
from klamm.client.open_transactions import await_transactions, find_ends, hidden_records_warning, list_stable_ends
from klamm.client.operation import Backoff, FindLeaders, Incomplete, Notice, Operation
from klamm.client.positions import Located, locate
from klamm.client.reading import BULK_STEP, Consumed, Reader
from klamm.client.routing import by_topic, partitions_of, send_to_coordinator
from klamm.kproto import errors
from klamm.kproto.errors import KafkaError
from klamm.kproto.formats.consumer_protocol import ConsumerProtocolAssignment, ConsumerProtocolSubscription
from klamm.kproto.messages.heartbeat import HeartbeatRequest
from klamm.kproto.messages.join_group import JoinGroupRequest
from klamm.kproto.messages.leave_group import LeaveGroupRequest
from klamm.kproto.messages.sync_group import SyncGroupRequest
from klamm.kproto.request import TopicPartition

_SESSION_MS: Final = 45_000
_REBALANCE_MS: Final = 20_000
"""The rebalance timeout that JoinGroup requests carry.

A JoinGroup response can take this long, so the value must be shorter than the request timeout.
"""
_HEARTBEAT_MS: Final = 3000
"""The heartbeat interval. Offsets are committed, and new partitions are looked up, at the same interval."""
_RANGE: Final = "range"
_VERSION: Final = struct.pack(">h", 0)
"""The version prefix of serialized subscriptions and assignments."""
_LEAVE_ONE_MEMBER: Final = 2
"""The last LeaveGroup version that names a single member instead of a list."""
_REJOIN: Final = frozenset({errors.REBALANCE_IN_PROGRESS, errors.ILLEGAL_GENERATION, errors.UNKNOWN_MEMBER_ID})


class Consumer:
    """Consumes topics. Call `poll` in a loop, `mark_processed` after handling the polled records, and `close` at the
    end.

    - `start` is the initial position in partitions that have no committed offset.
    - `indexes` selects the partitions to read. It cannot be combined with a group.
    - If `has_end` is set, reading stops at the end offsets that the partitions had when they were assigned. With
      `is_committed`, it waits for the transactions that were then open, up to the driver's timeout.
    - Without `commits`, the consumer joins its group but leaves the group's offsets as they are.
    - With `warns_of_positions`, it warns if `start` is ignored or looks like a mistake, and if a position is reset
      because it is outside the log. It always warns of records that it cannot read, and of a refused commit.
    - `wall_time_ms` is the current time. It is needed only to warn of a `start` in the future.
    """

    def __init__(
        self,
        topics: Collection[str],
        start: Position,
        *,
        group_id: str | None = None,
        indexes: Collection[int] = (),
        is_committed: bool = False,
        has_end: bool = False,
        commits: bool = True,
        warns_of_positions: bool = True,
        wall_time_ms: int | None = None,
    ) -> None:
        self._topics, self._start, self._group_id, self._indexes = sorted(set(topics)), start, group_id, indexes
        self._is_committed, self._has_end = is_committed, has_end
        self._commits = commits
        self._partitions: list[TopicPartition] = []
        """All partitions of the topics, including those assigned to other members."""
        self._reader: Reader | None = None
        self._ends: dict[TopicPartition, int] | None = None
        self._hidden_ends: dict[TopicPartition, int] = {}
        """The log ends of the partitions in which an open transaction holds the reader back."""
        self._transaction_wait = Backoff()
        self._processed: dict[TopicPartition, int] = {}
        self._committed: dict[TopicPartition, int] = {}
        """The positions of the last commit, or of the last assignment if that was later."""
        self._member_id, self._generation = "", -1
        self._heartbeat_ms = 0.0
        self._idle = Backoff()
        self._warns_of_positions, self._wall_time_ms = warns_of_positions, wall_time_ms

    @property
    def is_done(self) -> bool:
        return self._reader is not None and self._reader.is_done and not self._hidden_ends

    def poll(self, now_ms: float, wait_ms: int, limit: int | None = None) -> Operation[list[Consumed]]:
        """Return the next records, as `Reader.read` does. `now_ms` is a monotonic time."""
        if self._reader is None or now_ms >= self._heartbeat_ms:
            self._heartbeat_ms = now_ms + _HEARTBEAT_MS
            is_current = self._reader is not None and (yield from self._keep_membership())
            partitions = yield from partitions_of(self._topics, self._indexes)
            if not is_current or (partitions != self._partitions and not self._has_end):
                yield from self._assign(partitions)
        assert self._reader is not None
        if not self._reader.positions:  # a group can have more members than partitions
            has_paused = yield self._idle
            if not has_paused:  # the backoff has timed out, but an idle member waits indefinitely
                self._idle = Backoff()
        if self._reader.is_done and self._hidden_ends:
            yield from self._pass_transactions(self._reader.positions)
            return []
        consumed = yield from self._reader.read(wait_ms, limit)
        if self._ends is not None and self._reader.is_done:
            positions = self._reader.positions
            if unread := [each for each, end in self._ends.items() if positions[each] < end]:
                yield Incomplete(f"the end of {partition_names(unread)} could not be read")
        return consumed

    def _pass_transactions(self, positions: Mapping[TopicPartition, int]) -> Operation[None]:
        """Read on if the awaited transactions have ended. It pauses only once, so that heartbeats go on."""
        stable_ends = yield from list_stable_ends(self._hidden_ends)
        if warning := hidden_records_warning(stable_ends, self._hidden_ends):
            if (yield self._transaction_wait):
                return
            yield Incomplete(warning)
        self._hidden_ends = {}
        self._ends = {**positions, **stable_ends}
        self._read_from(positions)

    def put_back(self, consumed: Sequence[Consumed]) -> None:
        """Undo the polling of these records, as `Reader.put_back` does."""
        assert self._reader is not None
        self._reader.put_back(consumed)

    def mark_processed(self) -> None:
        """Mark the records that `poll` has returned as processed, so that the next commit includes them."""
        if self._reader is not None:
            self._processed = dict(self._reader.positions)

    def close(self) -> Operation[None]:
        """Commit and leave the group, so that the other members get the partitions immediately.

        Warns of the partitions that cannot be read, because the caller may have taken them for idle.
        """
        if self._reader is not None:
            yield from self._reader.warn_of_failures()
        if self._group_id is not None and self._member_id:
            yield from self._as_member(self._commit())
            request = LeaveGroupRequest(group_id=self._group_id, member_id=self._member_id)
            yield from self._as_member(send_to_coordinator(self._group_id, request, newest=_LEAVE_ONE_MEMBER))

    def _assign(self, partitions: list[TopicPartition]) -> Operation[None]:
        """Determine which partitions to read, and at which offsets to start.

        If the consumer has a group, this joins the group.
        """
        previous, known = set(self._partitions), self._processed
        self._partitions = partitions
        if self._group_id is not None:
            self._processed = {}
            partitions = yield from self._join(self._group_id)
            yield from _await_leaders(partitions)
            committed = yield from committed_offsets(self._group_id, partitions=set(partitions))
            known = {partition: row.offset for partition, row in committed.items()}
        # A partition that was added while consuming has only new records, so read it from the beginning.
        unknown = [partition for partition in partitions if partition not in known]
        ignores_start = not previous and len(unknown) < len(partitions)
        if ignores_start and self._warns_of_positions and self._start.kind not in ("earliest", "latest"):
            yield Notice(f"the position is ignored where group {self._group_id} has committed offsets")
        added = {partition: Position("earliest") for partition in unknown if previous and partition not in previous}
        offsets = known | (yield from find_positions(added))
        offsets |= yield from self._find_range(partitions, [each for each in unknown if each not in added])
        self._processed = {partition: offsets[partition] for partition in partitions}
        self._committed = dict(self._processed)
        self._read_from(self._processed)

    def _read_from(self, positions: Mapping[TopicPartition, int]) -> None:
        self._reader = Reader(
            positions,
            self._ends,
            is_committed=self._is_committed,
            reset=LATEST if self._start.kind == "latest" else EARLIEST,
            warns_of_resets=self._warns_of_positions,
            step=BULK_STEP,
        )

    def _find_range(
        self, partitions: list[TopicPartition], unplaced: list[TopicPartition]
    ) -> Operation[dict[TopicPartition, int]]:
        """Set the ends of `partitions`, and return the offsets of `start` in the `unplaced` ones."""
        located = yield from self._locate(unplaced)
        if self._has_end and not self._is_committed:
            self._ends = yield from find_positions(dict.fromkeys(partitions, Position("latest")))
        elif self._has_end:
            self._ends, hidden_ends = yield from find_ends(partitions)
            kind = self._start.kind
            if kind == "latest":  # none of the hidden records is wanted
                hidden_ends = {each: end for each, end in hidden_ends.items() if each not in located.offsets}
            # No position is found beyond an open transaction, and -N counts from the end, so these must wait first.
            blocked = [each for each in hidden_ends if located.offsets.get(each, -1) >= self._ends[each]]
            if (blocked and kind in ("offset", "time")) or (hidden_ends and kind == "shift"):
                yield from await_transactions(hidden_ends)
                located = yield from self._locate(unplaced)
                self._ends = yield from list_stable_ends(partitions)
                if warning := hidden_records_warning(self._ends, hidden_ends):
                    yield Incomplete(warning)
                hidden_ends = {}
            self._hidden_ends = hidden_ends
        for warning in located.warnings if self._warns_of_positions else ():
            yield Notice(warning)
        return located.offsets

    def _locate(self, partitions: list[TopicPartition]) -> Operation[Located]:
        return locate(partitions, self._start, self._wall_time_ms, is_committed=self._is_committed)

    # -- the group

    def _keep_membership(self) -> Operation[bool]:
        """Commit and send a heartbeat. Returns False if the member must join again."""
        if self._group_id is None:
            return True
        request = HeartbeatRequest(group_id=self._group_id, generation_id=self._generation, member_id=self._member_id)
        is_member = yield from self._as_member(self._commit())
        if not is_member:
            return False
        return (yield from self._as_member(send_to_coordinator(self._group_id, request)))

    def _commit(self) -> Operation[None]:
        assert self._group_id is not None
        if not self._commits:
            return
        try:
            yield from commit_offsets(self._group_id, self._processed, self._member_id, self._generation)
        except KafkaError as error:
            if error.code in _REJOIN and self._processed != self._committed:
                yield Notice(f"group {self._group_id} has refused a commit, so it will get records again ({error})")
            raise
        self._committed = dict(self._processed)

    def _as_member(self, operation: Operation[Any]) -> Operation[bool]:
        """Run a group operation. Returns False if it fails because the member must rejoin."""
        try:
            yield from operation
        except KafkaError as error:
            if error.code not in _REJOIN:
                raise
            return False
        return True

    def _join(self, group_id: str) -> Operation[list[TopicPartition]]:
        """Join or rejoin the group, and return the assigned partitions."""
        subscription = _VERSION + ConsumerProtocolSubscription(topics=self._topics).encode(0)
        while True:
            request = JoinGroupRequest(
                group_id=group_id,
                session_timeout_ms=_SESSION_MS,
                rebalance_timeout_ms=_REBALANCE_MS,
                member_id=self._member_id,
                protocol_type=CONSUMER,
                protocols=[JoinGroupRequest.JoinGroupRequestProtocol(name=_RANGE, metadata=subscription)],
            )
            try:
                joined = yield from send_to_coordinator(group_id, request, _unless_id_is_given, is_creating=True)
                self._member_id, self._generation = joined.member_id, joined.generation_id
                if not joined.error_code:
                    return (yield from self._sync(group_id, joined))
            except KafkaError as error:
                if error.code not in _REJOIN:
                    raise
                if error.code == errors.UNKNOWN_MEMBER_ID:
                    self._member_id = ""

    def _sync(self, group_id: str, joined: Any) -> Operation[list[TopicPartition]]:
        assignments = []
        if joined.leader == joined.member_id and not joined.skip_assignment:
            subscriptions = {member.member_id: _subscribed_topics(member.metadata) for member in joined.members}
            topics = yield FindLeaders(sorted({name for names in subscriptions.values() for name in names}))
            counts = {name: len(topic.leaders) for name, topic in topics.items() if not isinstance(topic, KafkaError)}
            assignments = [
                SyncGroupRequest.SyncGroupRequestAssignment(member_id=member_id, assignment=_encoded(partitions))
                for member_id, partitions in assign_ranges(subscriptions, counts).items()
            ]
        request = SyncGroupRequest(
            group_id=group_id,
            generation_id=joined.generation_id,
            member_id=joined.member_id,
            protocol_type=CONSUMER,
            protocol_name=joined.protocol_name,
            assignments=assignments,
        )
        return assigned_partitions((yield from send_to_coordinator(group_id, request)).assignment)


def _await_leaders(partitions: Sequence[TopicPartition]) -> Operation[None]:
    """Wait until the assigned partitions are known and have leaders. The group leader's metadata may be newer."""
    from klamm.client.topics import await_topics  # imported late: only a group needs it

    for name, indexes in _indexes_by_topic(partitions).items():
        if (yield from await_topics([name], partitions=max(indexes) + 1)):
            continue
        topic = (yield FindLeaders([name]))[name]
        leaders = {} if isinstance(topic, KafkaError) else topic.leaders
        if offline := [(name, index) for index in indexes if leaders.get(index, -1) < 0]:
            yield Notice(f"still waiting for a leader of {partition_names(offline)}")


def _unless_id_is_given(joined: Any) -> list[Any]:
    """Return the parts of a JoinGroup response to check for errors.

    MEMBER_ID_REQUIRED does not count as an error, because that response only assigns the member id.
    """
    return [] if joined.error_code == errors.MEMBER_ID_REQUIRED else [joined]


def assign_ranges(
    subscriptions: Mapping[str, Sequence[str]], partition_counts: Mapping[str, int]
) -> dict[str, list[TopicPartition]]:
    """Assign each member a consecutive range of each topic's partitions, like Kafka's RangeAssignor.

    If the partitions cannot be divided evenly, the first members get one more.
    """
    assigned: dict[str, list[TopicPartition]] = {member_id: [] for member_id in subscriptions}
    for topic, count in sorted(partition_counts.items()):
        members = sorted(member_id for member_id, topics in subscriptions.items() if topic in topics)
        start = 0
        for number, member_id in enumerate(members):
            size, remainder = divmod(count, len(members))
            if number < remainder:
                size += 1
            assigned[member_id] += [(topic, index) for index in range(start, start + size)]
            start += size
    return assigned


def _indexes_by_topic(partitions: Sequence[TopicPartition]) -> dict[str, list[int]]:
    return by_topic({(topic, index): index for topic, index in partitions})


def _subscribed_topics(metadata: bytes) -> list[str]:
    """Return the topics in a member's subscription.

    The subscription begins with its version, in two bytes. The topics come next in every version.
    """
    subscription, _end = ConsumerProtocolSubscription.decode_from(metadata, position=2, version=0)
    return subscription.topics


def _encoded(partitions: Sequence[TopicPartition]) -> bytes:
    topics = _indexes_by_topic(partitions)
    rows = [ConsumerProtocolAssignment.TopicPartition(topic=name, partitions=topics[name]) for name in topics]
    return _VERSION + ConsumerProtocolAssignment(assigned_partitions=rows).encode(0)
