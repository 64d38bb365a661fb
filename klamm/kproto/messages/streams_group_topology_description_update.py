"""StreamsGroupTopologyDescriptionUpdate (API 93): describe the topology of a streams application (KIP-1331)."""

from __future__ import annotations

from klamm.kproto.schema import Message, Struct, int8, int16, int32, string


class TopologyDescriptionNode(Struct):
    """A node of a topology. `node_type` is 0 for a source, 1 for a processor and 2 for a sink."""

    name: string
    node_type: int8
    source_topics: list[string]
    sink_topic: string | None = None
    stores: list[string]
    successors: list[string]


class TopologyDescriptionSubtopology(Struct):
    subtopology_id: string
    nodes: list[TopologyDescriptionNode]


class TopologyDescriptionGlobalStore(Struct):
    source: TopologyDescriptionNode
    processor: TopologyDescriptionNode


class TopologyDescription(Struct):
    subtopologies: list[TopologyDescriptionSubtopology]
    global_stores: list[TopologyDescriptionGlobalStore]


class StreamsGroupTopologyDescriptionUpdateRequest(Message, key=93, versions="0", flexible="0+"):
    """The description of an application's topology. A member sends it when a heartbeat response asks for it."""

    group_id: string
    member_id: string
    topology_epoch: int32
    topology_description: TopologyDescription


class StreamsGroupTopologyDescriptionUpdateResponse(Message, key=93, versions="0", flexible="0+"):
    """An error for the whole request."""

    throttle_time_ms: int32 = 0
    error_code: int16
    error_message: string | None = None
