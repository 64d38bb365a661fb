"""DescribeGroups, ListGroups and DeleteGroups, for the groups of one shard."""

from __future__ import annotations

from collections.abc import Callable, Iterable, Sequence
from typing import Final

from klamm.coordinators.groups.group import DescribedGroup, Group, Groups
from klamm.coordinators.groups.offsets.offset_commands import OffsetCommands
from klamm.coordinators.runtime.changes import Changes
from klamm.coordinators.runtime.coordinator_record import Entry
from klamm.coordinators.runtime.uncommitted import Uncommitted
from klamm.kproto import errors
from klamm.kproto.errors import KafkaError
from klamm.kproto.messages.delete_groups import DeleteGroupsResponse
from klamm.kproto.messages.list_groups import ListGroupsResponse
from klamm.log.state_machine import Decision

ListedGroup = ListGroupsResponse.ListedGroup
DeletedGroup = DeleteGroupsResponse.DeletableGroupResult

_NOT_FOUND_SINCE: Final = 6  # DescribeGroups
_NO_GROUP: Final = "Dead"
"""The state reported for a group that does not exist."""


def described_error(group_id: str, code: int, message: str | None = None, state: str = "") -> DescribedGroup:
    return DescribedGroup(
        error_code=code,
        error_message=message,
        group_id=group_id,
        group_state=state,
        protocol_type="",
        protocol_data="",
        members=[],
    )


class GroupListing:
    """Serves DescribeGroups, ListGroups and DeleteGroups for one shard.

    As in Kafka, a group is described or listed only once its creation is committed. From then on, its latest state is
    shown, even if that state is not committed yet.
    """

    def __init__(self, groups: Groups, uncommitted: Uncommitted, offsets: OffsetCommands) -> None:
        self._groups, self._uncommitted, self._offsets = groups, uncommitted, offsets

    def describe_groups(self, api_version: int, group_ids: Sequence[str]) -> list[DescribedGroup]:
        return [self._describe(api_version, group_id) for group_id in group_ids]

    def _describe(self, api_version: int, group_id: str) -> DescribedGroup:
        group: Group | None = self._uncommitted.before(group_id).get(None, self._groups.get(group_id))
        try:
            if group is None:
                raise KafkaError(errors.GROUP_ID_NOT_FOUND, f"Group {group_id} not found.")
            return group.describe()
        except KafkaError as error:
            if api_version < _NOT_FOUND_SINCE:
                return described_error(group_id, errors.NONE, state=_NO_GROUP)
            return described_error(group_id, error.code, error.message, _NO_GROUP)

    def committed(self) -> list[Group]:
        """Return a new list of the groups whose creation is committed."""
        groups = self._groups
        if changed := list(self._uncommitted.groups()):
            groups = dict(groups)
            for group_id in changed:
                group = self._uncommitted.before(group_id).get(None, groups.get(group_id))
                if group is None:
                    groups.pop(group_id, None)
                else:
                    groups[group_id] = group
        return list(groups.values())

    def delete_groups(self, group_ids: Iterable[str]) -> Decision[list[DeletedGroup], Entry]:
        """Delete groups and their offsets. A group that has members gets an error instead."""
        changes = Changes(is_atomic=False)
        results = []
        for group_id in group_ids:
            code = errors.NONE
            try:
                self._delete(changes, group_id)
            except KafkaError as error:
                code = error.code
            results.append(DeletedGroup(group_id=group_id, error_code=code))
        return changes.decide(results)

    def forget(self, group_id: str) -> Decision[None, Entry]:
        """Delete a group and its offsets from this shard after they have been copied to another partition."""
        changes = Changes(is_atomic=False)
        changes.records += self._offsets.tombstones(group_id)
        if group_id in self._groups:
            changes.records += self._groups[group_id].tombstones()
        return changes.decide(None)

    def _delete(self, changes: Changes, group_id: str) -> None:
        group = self._groups.get(group_id)
        if group is None:
            raise KafkaError(errors.GROUP_ID_NOT_FOUND)
        group.validate_delete()
        changes.records += self._offsets.tombstones(group_id)
        changes.records += group.tombstones()


def group_filter(states: Iterable[str], types: Iterable[str]) -> Callable[[Group], bool]:
    """Return a predicate for the ListGroups state and type filters.

    Case is ignored, and an empty filter matches all.
    """
    state_names = {state.strip().lower() for state in states}
    type_names = {name.lower() for name in types}
    return lambda group: (
        (not type_names or group.type_name in type_names) and (not state_names or group.state_filter in state_names)
    )


def listed(group: Group) -> ListedGroup:
    return ListedGroup(
        group_id=group.group_id,
        protocol_type=group.listed_protocol_type,
        group_state=group.state_name,
        group_type=group.type_name,
    )
