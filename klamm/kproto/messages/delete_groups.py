"""DeleteGroups (API 42): delete empty groups and their offsets (KIP-229)."""

from __future__ import annotations

from klamm.kproto.schema import Message, Struct, int16, int32, string, v


class DeleteGroupsRequest(Message, key=42, versions="0-3", flexible="2+"):
    """The ids of the groups to delete."""

    groups_names: list[string]


class DeleteGroupsResponse(Message, key=42, versions="0-3", flexible="2+"):
    """An error code for each group, such as NON_EMPTY_GROUP if the group has members. v3 adds an error message."""

    throttle_time_ms: int32 = 0
    results: list[DeletableGroupResult]

    class DeletableGroupResult(Struct):
        group_id: string
        error_code: int16
        error_message: string | None = v("3+", default=None, ignorable=True)
