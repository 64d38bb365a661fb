"""AlterShareGroupOffsets v0 (KIP-932): change the start offsets of an empty share group."""

from __future__ import annotations

from klamm.coordinators.groups.share.share_offsets import alter_error
from klamm.kproto import errors
from klamm.kproto.messages.alter_share_group_offsets import (
    AlterShareGroupOffsetsRequest,
    AlterShareGroupOffsetsResponse,
)
from klamm.kproto.request import RequestContext
from klamm.runtime.steps import Work
from klamm.server.broker import Broker


def handle(
    broker: Broker, context: RequestContext, request: AlterShareGroupOffsetsRequest
) -> AlterShareGroupOffsetsResponse | Work[AlterShareGroupOffsetsResponse]:
    if not broker.groups.serves_share_groups:
        return alter_error(errors.UNSUPPORTED_VERSION).response
    if not request.group_id:
        return alter_error(errors.INVALID_GROUP_ID).response
    return broker.groups.shares.alter_offsets(request)
