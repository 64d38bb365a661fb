"""Rewrites the node addresses in responses, and leaves everything else unchanged.

Clients connect to the addresses in responses, so these must point to the proxy.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator
from typing import TYPE_CHECKING, Any, Final

from klamm.kproto import apis
from klamm.kproto.schema import Message, Struct

if TYPE_CHECKING:
    from klamm.proxy.exchange import DecodedResponse

Address = tuple[str, int]

_FIELDS: Final[dict[int, tuple[int, tuple[str, ...]]]] = {
    apis.METADATA: (0, ("brokers",)),
    apis.FIND_COORDINATOR: (0, ("", "coordinators")),
    apis.DESCRIBE_CLUSTER: (0, ("brokers",)),
    apis.PRODUCE: (10, ("node_endpoints",)),
    apis.FETCH: (16, ("node_endpoints",)),
    apis.SHARE_FETCH: (0, ("node_endpoints",)),
    apis.SHARE_ACKNOWLEDGE: (0, ("node_endpoints",)),
    apis.FETCH_SNAPSHOT: (1, ("node_endpoints",)),
    apis.VOTE: (1, ("node_endpoints",)),
    apis.BEGIN_QUORUM_EPOCH: (1, ("node_endpoints",)),
    apis.END_QUORUM_EPOCH: (1, ("node_endpoints",)),
    apis.DESCRIBE_QUORUM: (2, ("nodes.listeners",)),
    apis.UPDATE_RAFT_VOTER: (0, ("current_leader",)),
}
"""Says where each API's responses contain node addresses.

Each API key maps to the first version that has addresses, and to the fields that contain them. "" is the top level.
"""


def has_addresses(api_key: int, version: int) -> bool:
    """Return whether responses of this API version can contain node addresses."""
    fields = _FIELDS.get(api_key)
    return fields is not None and version >= fields[0]


def endpoints(response: Message) -> Iterator[Any]:
    """Yield the response's structs that have a node's `host` and `port`, skipping empty addresses."""
    _, paths = _FIELDS[response.__schema__.key]
    for path in paths:
        for struct_ in _at(response, path.split(".") if path else []):
            if struct_.host and struct_.port > 0:
                yield struct_


def _at(value: Struct, path: list[str]) -> Iterator[Any]:
    if not path:
        yield value
        return
    inner = getattr(value, path[0])
    for item in inner if isinstance(inner, list) else [inner]:
        yield from _at(item, path[1:])


def replace_addresses(
    frame: bytes | memoryview, response: DecodedResponse, local: Callable[[Address], Address]
) -> bytes:
    """Return the size-prefixed frame with each address replaced by `local(address)`."""
    for endpoint in endpoints(response.message):
        endpoint.host, endpoint.port = local((endpoint.host, endpoint.port))
    return response.encoded_in(frame)
