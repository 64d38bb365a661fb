"""The code shared by consumer, share and streams groups.

In these groups, the coordinator computes the assignment, and each member has an epoch. `EpochGroup` is the state of one
group. For each group type, a shard has one `MemberTimeouts` and one `GroupDescriber`.
"""

from __future__ import annotations

import logging
from abc import ABC, abstractmethod
from collections.abc import Callable, Collection, Iterable
from functools import partial
from typing import TYPE_CHECKING, Any, ClassVar, Final, Generic, Protocol, Self, TypeAlias, TypeVar

from klamm.coordinators.groups.group import DescribedGroup, Group, Groups
from klamm.coordinators.runtime.changes import Changes
from klamm.kproto import errors
from klamm.kproto.errors import KafkaError
from klamm.kproto.request import RequestContext
from klamm.log.state_machine import Decision, KeyedCommand
from klamm.metadata.image.topics import EMPTY_TOPICS, TopicsImage

if TYPE_CHECKING:
    from klamm.coordinators.groups.group_events import GroupEvents
    from klamm.coordinators.groups.group_settings import GroupTimes
    from klamm.coordinators.groups.group_topics import GroupTopics
    from klamm.coordinators.runtime.coordinator_record import CoordinatorRecord, Entry
    from klamm.kproto.schema import Message

log = logging.getLogger(__name__)

FIRST_EPOCH: Final = 1
NO_TARGET: Final = -1

RETRY_MS: Final = 500
"""The delay before a member's removal is retried after its records could not be written."""

M = TypeVar("M")
G = TypeVar("G", bound="EpochGroup[Any]")
D = TypeVar("D")
TimerKey: TypeAlias = tuple[str, str, str]
"""The key of a member's timer: (kind of deadline, group id, member id)."""
HiddenTopics: TypeAlias = Callable[[RequestContext, Collection[str]], Collection[str]]
"""A function that returns which of the given topics the client is not authorized to describe."""


class EpochCommands(Protocol):
    """The interface through which a shard manages one group type."""

    group_class: type[EpochGroup[Any]]
    group_key: type[Message]
    """The key class of the group's main record. A tombstone with such a key removes the group."""

    def start_sessions(self, changes: Changes, group: Any) -> None:
        """Give the members of a loaded group one session timeout to send a heartbeat."""
        ...

    def expel(self, group_id: str, member_id: str, reason: str) -> Decision[None, Entry]:
        """Remove a member immediately, as if its session had expired. Unknown members are ignored."""
        ...


class EpochGroup(Group, Generic[M]):
    """The base class of consumer, share and streams groups. Persisted state changes only by applying records."""

    def __init__(self, group_id: str) -> None:
        super().__init__(group_id)
        self.epoch = FIRST_EPOCH
        """The group epoch. It is bumped by each change that requires a new target assignment."""
        self.metadata_hash = 0
        self.target_epoch = FIRST_EPOCH
        """The group epoch for which the targets were computed."""
        self.target_timestamp_ms = 0
        self.members: dict[str, M] = {}
        self.changes = 0
        """The number of changes since the group was loaded. Comparing it shows whether the group has changed."""
        self.paced: set[str] = set()
        """The ids of the members to which this coordinator has sent a shorter heartbeat interval than the configured
        one.
        """
        self._checked_topics: TopicsImage = EMPTY_TOPICS
        self._checked_epoch = 0

    @classmethod
    def named(cls, groups: Groups, group_id: str, message: str = "Group {} not found.") -> Self:
        """Return the group `group_id`, which must be an instance of this class.

        Raises GROUP_ID_NOT_FOUND if the group does not exist or has another type. `message` is the error message for a
        group that does not exist.
        """
        group = groups.get(group_id)
        if isinstance(group, cls):
            return group
        reason = message.format(group_id) if group is None else f"Group {group_id} is not a {cls.type_name} group."
        raise KafkaError(errors.GROUP_ID_NOT_FOUND, reason)

    @abstractmethod
    def apply(self, key: Any, value: Any) -> None:
        """Apply one of the group's records.

        The tombstone that removes the whole group is handled by the shard instead.
        """

    @abstractmethod
    def next_epoch(self) -> CoordinatorRecord:
        """Build a record that bumps the group epoch and changes nothing else."""

    def member(self, member_id: str) -> M:
        """Return the member with this id. Raises UNKNOWN_MEMBER_ID if there is none."""
        member = self.members.get(member_id)
        if member is None:
            message = f"Member {member_id} is not a member of group {self.group_id}."
            raise KafkaError(errors.UNKNOWN_MEMBER_ID, message)
        return member

    def may_assign(self, epoch: int, now_ms: int, times: GroupTimes) -> bool:
        """Return whether `epoch` needs a new target assignment and the assignment interval has passed."""
        if epoch <= self.target_epoch:
            return False
        interval_ms = times.assignment_interval_of(len(self.members))
        return not self.target_timestamp_ms or now_ms >= self.target_timestamp_ms + interval_ms

    def has_unchecked_topics(self, topics: TopicsImage) -> bool:
        """Return whether the group's metadata hash must be recomputed.

        That is necessary in two cases:

        - `topics` differs from the image in the last call of `checked_topics`.
        - The group has not reached the epoch in that call, because the epoch's record was not written.
        """
        return self._checked_topics is not topics or self.epoch < self._checked_epoch

    def checked_topics(self, topics: TopicsImage, epoch: int) -> None:
        """Record that the group's metadata hash was checked against the image `topics`, and is up to date as of
        `epoch`.
        """
        self._checked_topics, self._checked_epoch = topics, epoch

    # The `Group` interface

    @property
    def is_empty(self) -> bool:
        return not self.members

    @property
    def listed_protocol_type(self) -> str:
        return self.type_name

    def describe(self) -> DescribedGroup:
        raise KafkaError(errors.GROUP_ID_NOT_FOUND, f"Group {self.group_id} is not a classic group.")

    def committed(self, changes: Changes, member_id: str) -> None:
        """Do nothing. In consumer, share and streams groups, an offset commit does not count as a heartbeat."""

    def validate_delete(self) -> None:
        if self.members:
            raise KafkaError(errors.NON_EMPTY_GROUP)

    def unloaded(self, code: int) -> None:
        """Do nothing. Consumer, share and streams groups have no pending replies to fail."""

    def expiry_start_ms(self, commit_ms: int) -> int | None:
        return commit_ms


class MemberTimeouts(Generic[G]):
    """Manages member timeouts. `remove(changes, group, member)` is called when a member misses a deadline."""

    def __init__(
        self, kind: type[G], groups: Groups, events: GroupEvents, remove: Callable[[Changes, G, Any], None]
    ) -> None:
        self._kind, self._groups, self._remove = kind, groups, remove
        self.events = events
        self._session_end = self._deadline("the member session expired")

    def set_session(
        self, changes: Changes, group_id: str, member_id: str, timeout_ms: int, *, if_appended: bool = False
    ) -> None:
        """Restart the session of a member."""
        changes.set_timer(("session", group_id, member_id), timeout_ms, self._session_end, if_appended=if_appended)

    def set_deadline(
        self, changes: Changes, kind: str, group_id: str, member_id: str, delay_ms: int, reason: str
    ) -> None:
        """Remove the member after `delay_ms`, unless the deadline is set again or cancelled."""
        changes.set_timer((kind, group_id, member_id), delay_ms, self._deadline(reason))

    def set_rebalance_deadline(self, changes: Changes, group_id: str, member: Any) -> None:
        """Start the rebalance timeout if the member must revoke partitions or tasks, otherwise cancel it."""
        key, timeout_ms = ("rebalance", group_id, member.member_id), member.rebalance_timeout_ms
        if member.must_revoke:
            reason = f"it failed to transition from epoch {member.epoch} within {timeout_ms}ms"
            changes.set_timer(key, timeout_ms, self._deadline(reason, member.epoch), if_appended=True)
        else:
            changes.cancel_timer(key, if_appended=True)

    def cancel(self, changes: Changes, group_id: str, member_id: str, *other_kinds: str) -> None:
        """Cancel the session timer of a removed member, and its timers of `other_kinds`."""
        for kind in ("session", *other_kinds):
            changes.cancel_timer((kind, group_id, member_id), if_appended=True)

    def expel(self, group_id: str, member_id: str, reason: str) -> Decision[None, Entry]:
        """Remove a member immediately, as if its session had expired."""
        return self._expire(reason, None, ("session", group_id, member_id))

    def _deadline(self, reason: str, epoch: int | None = None) -> KeyedCommand:
        """Return a timer command that removes a member.

        If `epoch` is given, the member is removed only if it is still in that epoch.
        """
        return KeyedCommand(partial(self._expire, reason, epoch))

    def _expire(self, reason: str, epoch: int | None, key: TimerKey) -> Decision[None, Entry]:
        _, group_id, member_id = key
        changes, group = Changes(), self._groups.get(group_id)
        if not isinstance(group, self._kind):
            return changes.decide(None)
        member = group.members.get(member_id)
        if member is not None and epoch in (None, member.epoch):
            log.info("member %s is removed from group %s: %s", member_id, group_id, reason)
            self.events.add(group_id, "remove", reason, member_id=member_id, client_id=member.client_id)
            self._remove(changes, group, member)
            changes.settled = partial(self._settled, reason, epoch, key)
        return changes.decide(None)

    def _settled(self, reason: str, epoch: int | None, key: TimerKey, code: int) -> Decision[None, Entry] | None:
        if not code:
            return None
        again = Changes()
        again.set_timer(key, RETRY_MS, self._deadline(reason, epoch))
        return again.decide(None)


class GroupDescriber(ABC, Generic[G, D]):
    """Serves the describe API of one group type.

    A response is delayed until the group state that it shows is committed.
    """

    kind: type[G]
    row: ClassVar[Any]
    """The message class that represents a group in the response."""
    without_group: ClassVar[dict[str, Any]] = {"assignor_name": ""}
    """The values of the response fields that are specific to this group type, for a group whose result is an error.

    They match Kafka's.
    """
    refusal: ClassVar[str] = "The group has described topic(s) that the client is not authorized to describe."

    def __init__(self, groups: Groups, topics: GroupTopics, hidden_topics: HiddenTopics) -> None:
        self._groups, self._topics, self._hidden_topics = groups, topics, hidden_topics

    @classmethod
    def error(cls, group_id: str, code: int, message: str | None = None) -> D:
        fields = {"group_state": "", "group_epoch": 0, "assignment_epoch": 0, "members": [], **cls.without_group}
        row: D = cls.row(error_code=code, error_message=message, group_id=group_id, **fields)
        return row

    def describe(self, context: RequestContext, group_ids: Iterable[str]) -> Decision[list[D], Entry]:
        return Decision([self._describe(context, group_id) for group_id in group_ids])

    def _describe(self, context: RequestContext, group_id: str) -> D:
        try:
            group = self.kind.named(self._groups, group_id)
        except KafkaError as error:
            return self.error(group_id, error.code, error.message)
        fields, topics = self.details(group)
        if topics and self._hidden_topics(context, topics):
            return self.error(group_id, errors.TOPIC_AUTHORIZATION_FAILED, self.refusal)
        fields |= {"group_state": group.state_name, "group_epoch": group.epoch, "assignment_epoch": group.target_epoch}
        row: D = self.row(error_code=errors.NONE, group_id=group_id, **fields)
        return row

    @abstractmethod
    def details(self, group: G) -> tuple[dict[str, Any], Collection[str]]:
        """Return the response fields that are specific to this group type, and the names of the topics in those fields.

        The caller checks whether the client may describe these topics.
        """
