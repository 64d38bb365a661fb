"""DescribeCluster (API 60): the nodes of the cluster (KIP-700)."""

from __future__ import annotations

from klamm.kproto.schema import Message, Struct, int8, int16, int32, string, v


class DescribeClusterRequest(Message, key=60, versions="0-2", flexible="0+"):
    """Request the cluster's brokers or controllers.

    v1 adds `endpoint_type`, which is 1 for brokers and 2 for controllers (KIP-919). From v2, the client can ask to
    include fenced brokers (KIP-1073).
    """

    include_cluster_authorized_operations: bool
    endpoint_type: int8 = v("1+", default=1)
    include_fenced_brokers: bool = v("2+", default=False)


class DescribeClusterResponse(Message, key=60, versions="0-2", flexible="0+"):
    """The nodes, with their addresses on the listener that received the request.

    `cluster_authorized_operations` is a bit field, as in Metadata.
    """

    throttle_time_ms: int32 = 0
    error_code: int16
    error_message: string | None = None
    endpoint_type: int8 = v("1+", default=1)
    cluster_id: string
    controller_id: int32 = -1
    brokers: list[DescribeClusterBroker]
    cluster_authorized_operations: int32 = -2147483648

    class DescribeClusterBroker(Struct):
        broker_id: int32
        host: string
        port: int32
        rack: string | None = None
        is_fenced: bool = v("2+", default=False)
