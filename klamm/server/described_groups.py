"""Shared code of the ConsumerGroupDescribe, ShareGroupDescribe and StreamsGroupDescribe handlers."""

from __future__ import annotations

from collections.abc import Callable, Sequence
from typing import Protocol, TypeVar

from klamm.kproto import errors
from klamm.runtime.reply import Reply, mapped
from klamm.server.security import authorized


class DescribeRequest(Protocol):
    @property
    def group_ids(self) -> Sequence[str]: ...

    @property
    def include_authorized_operations(self) -> bool: ...


class Described(Protocol):
    error_code: int
    authorized_operations: int


D = TypeVar("D", bound=Described)


def describe(
    request: DescribeRequest,
    is_served: bool,
    ask: Callable[[list[str]], list[D] | Reply[list[D]]],
    failed: Callable[[str, int], D],
) -> list[D] | Reply[list[D]]:
    """Describe the groups of a request.

    The callback `ask` describes the groups whose ids are valid, and the callback `failed` builds the response entry for
    a group id and an error code. If `is_served` is false, every group gets UNSUPPORTED_VERSION.
    """
    if not is_served:
        return [failed(group_id, errors.UNSUPPORTED_VERSION) for group_id in request.group_ids]
    invalid = [failed("", errors.INVALID_GROUP_ID) for group_id in request.group_ids if not group_id]

    def finish(groups: list[D]) -> list[D]:
        if request.include_authorized_operations:
            for group in groups:
                if not group.error_code:
                    group.authorized_operations = authorized.GROUP
        return [*invalid, *groups]

    return mapped(ask([group_id for group_id in request.group_ids if group_id]), finish)
