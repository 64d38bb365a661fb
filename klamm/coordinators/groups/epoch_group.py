"""What consumer, share and streams groups have in common: the coordinator assigns the work, and members have epochs.

`EpochGroup` is the state of one group. A shard has one `Sessions` and one `Description` for each type of group.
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
"""If the log refuses the records that remove a member, the removal is tried again after this time."""

M = TypeVar("M")
G = TypeVar("G", bound="EpochGroup[Any]")
D = TypeVar("D")
TimerKey: TypeAlias = tuple[str, str, str]
"""The kind of a deadline, the group and the member."""
HiddenTopics: TypeAlias = Callable[[RequestContext, Collection[str]], Collection[str]]
"""The topics among those given that a client may not see."""


class EpochCommands(Protocol):
    """What a shard needs of the commands for one type of group."""

    group_class: type[EpochGroup[Any]]
    group_key: type[Message]
    """The tombstone with this key removes a group."""

    def start_sessions(self, changes: Changes, group: Any) -> None:
        """Give the members of a loaded group one session timeout to send a heartbeat."""
        ...

    def expel(self, group_id: str, member_id: str, reason: str) -> Decision[None, Entry]:
        """End the session of a member now, if it is one."""
        ...


class EpochGroup(Group, Generic[M]):
    """One group. Only records change what is persisted."""

    def __init__(self, group_id: str) -> None:
        super().__init__(group_id)
        self.epoch = FIRST_EPOCH
        """Rises with each change that needs a new target assignment."""
        self.metadata_hash = 0
        self.target_epoch = FIRST_EPOCH
        """The group epoch for which the targets were computed."""
        self.target_timestamp_ms = 0
        self.members: dict[str, M] = {}
        self.changes = 0
        """Counts all changes since the group was loaded. It is at rest while this stays the same."""
        self.paced: set[str] = set()
        """Members that have got a short heartbeat interval from this coordinator."""
        self._checked: tuple[TopicsImage, int] = EMPTY_TOPICS, 0

    @classmethod
    def named(cls, groups: Groups, group_id: str, message: str = "Group {} not found.") -> Self:
        """The group of this type. Raises GROUP_ID_NOT_FOUND, with `message` if there is none of any type."""
        group = groups.get(group_id)
        if isinstance(group, cls):
            return group
        reason = message.format(group_id) if group is None else f"Group {group_id} is not a {cls.type_name} group."
        raise KafkaError(errors.GROUP_ID_NOT_FOUND, reason)

    @abstractmethod
    def apply(self, key: Any, value: Any) -> None:
        """Apply a record of the group, but not its last tombstone: that removes the group."""

    @abstractmethod
    def next_epoch(self) -> CoordinatorRecord:
        """The record that raises the epoch, and changes nothing else."""

    def member(self, member_id: str) -> M:
        """Raises UNKNOWN_MEMBER_ID."""
        member = self.members.get(member_id)
        if member is None:
            message = f"Member {member_id} is not a member of group {self.group_id}."
            raise KafkaError(errors.UNKNOWN_MEMBER_ID, message)
        return member

    def may_assign(self, epoch: int, now_ms: int, times: GroupTimes) -> bool:
        """Whether new targets for `epoch` are needed, and the last ones are old enough."""
        if epoch <= self.target_epoch:
            return False
        interval_ms = times.assignment_interval_of(len(self.members))
        return not self.target_timestamp_ms or now_ms >= self.target_timestamp_ms + interval_ms

    def has_unchecked_topics(self, topics: TopicsImage) -> bool:
        """Whether topics may have changed since `checked_topics`, or the epoch of that time was not appended."""
        return self._checked[0] is not topics or self.epoch < self._checked[1]

    def checked_topics(self, topics: TopicsImage, epoch: int) -> None:
        """The group has the hash of these topics in `epoch`."""
        self._checked = topics, epoch

    # The interface of all groups

    @property
    def is_empty(self) -> bool:
        return not self.members

    @property
    def listed_protocol_type(self) -> str:
        return self.type_name

    def describe(self) -> DescribedGroup:
        raise KafkaError(errors.GROUP_ID_NOT_FOUND, f"Group {self.group_id} is not a classic group.")

    def committed(self, changes: Changes, member_id: str) -> None:
        """A commit does not count as a heartbeat."""

    def validate_delete(self) -> None:
        if self.members:
            raise KafkaError(errors.NON_EMPTY_GROUP)

    def unloaded(self, code: int) -> None:
        """No request waits for the group."""

    def expiry_start_ms(self, commit_ms: int) -> int | None:
        return commit_ms


class Sessions(Generic[G]):
    """The deadlines of members. `remove(changes, group, member)` is called for a member that misses one."""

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
        """A member must give up partitions or tasks within its rebalance timeout."""
        key, timeout_ms = ("rebalance", group_id, member.member_id), member.rebalance_timeout_ms
        if member.must_revoke:
            reason = f"it failed to transition from epoch {member.epoch} within {timeout_ms}ms"
            changes.set_timer(key, timeout_ms, self._deadline(reason, member.epoch), if_appended=True)
        else:
            changes.cancel_timer(key, if_appended=True)

    def cancel(self, changes: Changes, group_id: str, member_id: str, *other_kinds: str) -> None:
        """End the deadlines of a member that is removed."""
        for kind in ("session", *other_kinds):
            changes.cancel_timer((kind, group_id, member_id), if_appended=True)

    def expel(self, group_id: str, member_id: str, reason: str) -> Decision[None, Entry]:
        """End the session of a member now."""
        return self._expire(reason, None, ("session", group_id, member_id))

    def _deadline(self, reason: str, epoch: int | None = None) -> KeyedCommand:
        """The command of a timer. With `epoch`, the member stays if it has left that epoch by then."""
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


class Description(ABC, Generic[G, D]):
    """Serves the API that describes one type of group. Responses wait for the commit of what they show."""

    kind: type[G]
    row: ClassVar[Any]
    """The class of a group in the response."""
    without_group: ClassVar[dict[str, Any]] = {"assignor_name": ""}
    """What Kafka sends with an error, besides the common fields."""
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
        """The other fields of a group in the response, and the topics that they name."""
