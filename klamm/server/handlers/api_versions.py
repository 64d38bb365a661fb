"""ApiVersions v0-5: report the API versions that this listener serves, and the cluster's features.

For forwarded APIs, only versions that the active controller also supports are advertised. `dispatch.py` responds to
requests with an unknown version.

- v3 adds features, and the client's software name, which is validated as in Kafka (KIP-511, KIP-584).
- v4 also reports features whose minimum level is 0.
- v5 names the cluster and node that the client expects. On a mismatch, the client must bootstrap again (KIP-1242).

`klamm.api.versions` lowers the versions that are advertised to clients. If it hides the versions for KIP-890
transactions, the `transaction.version` feature is hidden too, because the Java client checks only the feature.

Every connection begins with this request and the response seldom changes, so the response is cached in encoded form.
"""

from __future__ import annotations

import re
from collections.abc import Hashable, Mapping
from functools import lru_cache, partial
from typing import Final

from klamm.client.libraries import library_of
from klamm.kproto import apis, errors
from klamm.kproto.apis import Api
from klamm.kproto.errors import KafkaError, ProtocolError
from klamm.kproto.messages.api_versions import ApiVersionsRequest, ApiVersionsResponse
from klamm.kproto.request import RequestContext
from klamm.metadata.features import ASKING_SOFTWARE, KLAMM_FEATURE, KRAFT_VERSION, SUPPORTED, TRANSACTION_VERSION
from klamm.server.broker import Broker
from klamm.server.network.api_table import served_apis

_SOFTWARE: Final = re.compile(r"[a-zA-Z0-9](?:[a-zA-Z0-9\-.]*[a-zA-Z0-9])?")
_SOFTWARE_SINCE: Final = 3
_PRODUCE_LOW: Final = 0  # Kafka advertises 0, because librdkafka infers compression support from it
_TRANSACTIONS_V2: Final = {apis.PRODUCE: 12, apis.END_TXN: 5, apis.TXN_OFFSET_COMMIT: 5}

_Ranges = tuple[tuple[int, tuple[int, int]], ...]
"""Pairs of an API key and its (min, max) versions."""
_encoded: dict[Hashable, bytes] = {}
"""The cached responses. A key has everything that its response depends on, and is never taken apart."""
_ENCODED_MAX: Final = 64
_REQUEST_BYTES_MAX: Final = 256


def handle_cached(broker: Broker, context: RequestContext, body: bytes) -> bytes:
    """Return the encoded ApiVersions response, using a cache that is keyed by the request's bytes.

    Raises KafkaError or ProtocolError.
    """
    if broker.version_limits is not None or len(body) > _REQUEST_BYTES_MAX:
        return handle(broker, context, ApiVersionsRequest.decode(body, context.api_version)).encode(context.api_version)
    metadata = broker.metadata
    image = metadata.image
    on_controller = context.listener_name in broker.config.listeners.controller_names
    features = tuple(image.features.items())
    controller = () if on_controller else tuple((broker.controller.versions or {}).items())
    node = broker.cluster_id, broker.node_id, on_controller
    known = image.offset, metadata.kraft_version, features, controller
    key = node, known, context.api_version, body
    encoded = _encoded.get(key)
    if encoded is None:
        response = handle(broker, context, ApiVersionsRequest.decode(body, context.api_version))
        if len(_encoded) >= _ENCODED_MAX:
            _encoded.clear()
        encoded = _encoded[key] = response.encode(context.api_version)
    return encoded


def handle(broker: Broker, context: RequestContext, request: ApiVersionsRequest) -> ApiVersionsResponse:
    if context.api_version >= 3:
        software = (request.client_software_name, request.client_software_version)
        if not all(_SOFTWARE.fullmatch(name) for name in software):
            raise KafkaError(errors.INVALID_REQUEST)
    has_cluster_id, has_node_id = request.cluster_id is not None, request.node_id != -1
    if has_cluster_id != has_node_id:
        raise KafkaError(errors.INVALID_REQUEST)
    if has_cluster_id and (request.cluster_id, request.node_id) != (broker.cluster_id, broker.node_id):
        raise KafkaError(errors.REBOOTSTRAP_REQUIRED)
    on_controller = context.listener_name in broker.config.listeners.controller_names
    controller = None if on_controller else broker.controller.versions
    highest = partial(broker.highest_version, client_id=context.client_id)
    limits: tuple[tuple[int, int], ...] = ()
    if broker.version_limits and not on_controller:
        limits = tuple((key, highest(key)) for key in broker.version_limits)
    listener = apis.CONTROLLER if on_controller else apis.BROKER
    rows = _rows(listener, limits, None if controller is None else tuple(controller.items()))
    response = ApiVersionsResponse(error_code=errors.NONE, api_keys=list(rows))
    if context.api_version >= 3:
        has_v2 = on_controller or all(highest(key) >= version for key, version in _TRANSACTIONS_V2.items())
        _add_features(broker, context.api_version, response, None if has_v2 else TRANSACTION_VERSION)
        if request.client_software_name == ASKING_SOFTWARE:
            own = ApiVersionsResponse.SupportedFeatureKey(name=KLAMM_FEATURE, min_version=1, max_version=1)
            response.supported_features.append(own)
    return response


@lru_cache(maxsize=16)
def _rows(
    listener: int, limits: tuple[tuple[int, int], ...], controller: _Ranges | None
) -> tuple[ApiVersionsResponse.ApiVersion, ...]:
    """Return the APIs to advertise. Responses share these rows, so do not modify them.

    `limits` has the highest versions that the client may use, and `controller` the versions of the active controller.
    """
    highest = dict(limits)
    forwarded = None if controller is None else dict(controller)
    rows = []
    for api in served_apis(listener):
        low, high = _versions(api, highest.get(api.key, api.high), forwarded)
        if max(low, api.low) <= high:
            rows.append(ApiVersionsResponse.ApiVersion(api_key=api.key, min_version=low, max_version=high))
    return tuple(rows)


def _versions(api: Api, high: int, controller: Mapping[int, tuple[int, int]] | None) -> tuple[int, int]:
    """Return the (min, max) versions to advertise. If there are none, min is greater than max."""
    low = _PRODUCE_LOW if api.key == apis.PRODUCE else api.low
    if controller is None or not api.forwardable:
        return low, high
    controller_low, controller_high = controller.get(api.key, (0, -1))
    return max(low, controller_low), min(high, controller_high)


def _add_features(broker: Broker, version: int, response: ApiVersionsResponse, left_out: str | None) -> None:
    image = broker.metadata.image
    response.supported_features = [
        ApiVersionsResponse.SupportedFeatureKey(name=name, min_version=low, max_version=high)
        for name, (low, high) in SUPPORTED.items()
        if (version >= 4 or low > 0) and name != left_out
    ]
    response.finalized_features_epoch = image.offset
    levels = dict(image.features)
    if broker.metadata.kraft_version > 0:  # stored in a Raft control record, not in the metadata image
        levels[KRAFT_VERSION] = broker.metadata.kraft_version
    response.finalized_features = [
        ApiVersionsResponse.FinalizedFeatureKey(name=name, max_version_level=level, min_version_level=level)
        for name, level in levels.items()
        if name != left_out
    ]


def client_library(greeting: tuple[int, bytes] | None) -> str:
    """Return the library behind `client_software`, or "" if it is unknown."""
    return library_of(*client_software(greeting))


def client_software(greeting: tuple[int, bytes] | None) -> tuple[str, str]:
    """Return the name and version of a client's software, or two empty strings if the client did not send them.

    `greeting` is the API version and the body of the client's ApiVersions request.
    """
    version, body = greeting or (0, b"")
    if version < _SOFTWARE_SINCE:
        return "", ""
    try:
        request, _ = ApiVersionsRequest.decode_from(body, 0, version)
    except (KafkaError, ProtocolError):
        return "", ""
    return request.client_software_name, request.client_software_version
