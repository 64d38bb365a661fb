"""Keeps a client and a server that are both newer than klamm to the API versions that the proxy can read.

The proxy cannot replace the addresses in a response that it cannot read, so the client would go around it.
"""

from __future__ import annotations

import struct
from typing import TYPE_CHECKING

from klamm.kproto import apis, errors
from klamm.kproto.apis import APIS
from klamm.kproto.messages.api_versions import ApiVersionsResponse

if TYPE_CHECKING:
    from klamm.proxy.exchange import Exchange


def hide_unknown_versions(response: ApiVersionsResponse) -> list[str]:
    """Remove the newer versions of known APIs from a response, and return their descriptions.

    An API without any known version stays, because its client could not fall back to one.
    Minimum versions stay, because librdkafka infers features from versions that it never sends, such as Produce v0.
    """
    hidden = []
    for row in response.api_keys:
        api = APIS.get(row.api_key)
        if api is not None and row.min_version <= api.high < row.max_version:
            hidden.append(f"{api.name} above v{api.high}")
            row.max_version = api.high
    return hidden


def fallback_response(exchange: Exchange) -> bytes:
    """Return the frame that tells a client to repeat its ApiVersions request in a known version (KIP-511).

    The server must not get the first request, because it accepts only one before a SASL login.
    """
    api = APIS[apis.API_VERSIONS]
    row = ApiVersionsResponse.ApiVersion(api_key=api.key, min_version=api.low, max_version=api.high)
    response = ApiVersionsResponse(error_code=errors.UNSUPPORTED_VERSION, api_keys=[row])
    return struct.pack(">i", exchange.correlation_id) + response.encode(0)
