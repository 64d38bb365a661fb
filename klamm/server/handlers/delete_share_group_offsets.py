"""DeleteShareGroupOffsets v0 (KIP-932): delete an empty share group's offsets for the given topics."""

from __future__ import annotations

from klamm.coordinators.groups.share.share_offsets import delete_error
from klamm.kproto import errors
from klamm.kproto.messages.delete_share_group_offsets import (
    DeleteShareGroupOffsetsRequest,
    DeleteShareGroupOffsetsResponse,
)
from klamm.kproto.request import RequestContext
from klamm.runtime.steps import Work
from klamm.server.broker import Broker


def handle(
    broker: Broker, context: RequestContext, request: DeleteShareGroupOffsetsRequest
) -> DeleteShareGroupOffsetsResponse | Work[DeleteShareGroupOffsetsResponse]:
    if not broker.groups.serves_share_groups:
        return delete_error(errors.UNSUPPORTED_VERSION).response
    if not request.group_id:
        return delete_error(errors.INVALID_GROUP_ID).response
    return broker.groups.shares.delete_offsets(request)
