"""StreamsGroupTopologyDescriptionUpdate v0 (KIP-1331): reject an application's topology description.

Kafka stores descriptions through a Java plugin. Like a Kafka broker without that plugin, klamm rejects descriptions and
never asks for them.
"""

from __future__ import annotations

from klamm.kproto import errors
from klamm.kproto.messages.streams_group_topology_description_update import (
    StreamsGroupTopologyDescriptionUpdateRequest,
    StreamsGroupTopologyDescriptionUpdateResponse,
)
from klamm.kproto.request import RequestContext
from klamm.server.broker import Broker


def handle(
    broker: Broker, context: RequestContext, request: StreamsGroupTopologyDescriptionUpdateRequest
) -> StreamsGroupTopologyDescriptionUpdateResponse:
    return StreamsGroupTopologyDescriptionUpdateResponse(
        error_code=errors.UNSUPPORTED_VERSION,
        error_message="The broker has no streams group topology description plugin configured.",
    )
