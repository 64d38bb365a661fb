"""ApiVersions (API 18): the APIs and versions of a broker. Usually the first request of a connection."""

from __future__ import annotations

from klamm.kproto.schema import Message, Struct, int16, int32, int64, string, v


class ApiVersionsRequest(Message, key=18, versions="0-5", flexible="3+"):
    """Request the supported APIs and versions.

    v3 adds the name and version of the client software (KIP-511). v5 adds the cluster id and node id that the client
    expects at this address (KIP-1242). They are null and -1 if the client does not know them.
    """

    client_software_name: string = v("3+", default="", ignorable=True)
    client_software_version: string = v("3+", default="", ignorable=True)
    cluster_id: string | None = v("5+", default=None, ignorable=True)
    node_id: int32 = v("5+", default=-1, ignorable=True)


class ApiVersionsResponse(Message, key=18, versions="0-5", flexible="3+"):
    """The supported version range of each API, and the cluster's features.

    If the broker does not support the request's version, it responds in version 0 with UNSUPPORTED_VERSION and its own
    version range for ApiVersions. The client then retries.

    v3 adds the features (KIP-584). `finalized_features_epoch` is -1 if they are unknown. From v4, the response can
    include features whose minimum version is 0.
    """

    error_code: int16
    api_keys: list[ApiVersion]
    throttle_time_ms: int32 = v("1+", default=0, ignorable=True)
    supported_features: list[SupportedFeatureKey] = v("3+", default=[], tag=0, ignorable=True)
    finalized_features_epoch: int64 = v("3+", default=-1, tag=1, ignorable=True)
    finalized_features: list[FinalizedFeatureKey] = v("3+", default=[], tag=2, ignorable=True)
    zk_migration_ready: bool = v("3+", default=False, tag=3, ignorable=True)

    class ApiVersion(Struct):
        api_key: int16
        min_version: int16
        max_version: int16

    class SupportedFeatureKey(Struct):
        name: string
        min_version: int16
        max_version: int16

    class FinalizedFeatureKey(Struct):
        name: string
        max_version_level: int16
        min_version_level: int16
