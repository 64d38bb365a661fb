"""Queries the consoles of other brokers for broker-local data, such as connections."""

from __future__ import annotations

import json
from typing import TYPE_CHECKING, Any, Final

from klamm.http.client import HttpClient
from klamm.http.message import Request

if TYPE_CHECKING:
    from collections.abc import Callable, Collection, Mapping

    from klamm.runtime.clock import Clock
    from klamm.runtime.network import Network
    from klamm.runtime.steps import Work
    from klamm.server.broker import Broker
    from klamm.system.addresses import Address

_TIMEOUT_MS: Final = 2000.0


class Peers:
    def __init__(
        self, addresses: Mapping[int, Address], network: Network, clock: Clock, headers: Mapping[str, str] | None = None
    ) -> None:
        """Store how to reach the other consoles.

        `addresses` maps broker ids to the addresses of their consoles. `headers` are the HTTP headers with which this
        node authenticates to those consoles.
        """
        self._addresses = addresses
        self._client = HttpClient(network, clock, _TIMEOUT_MS, headers)

    def ask(self, path: str, query: str | Callable[[int], str]) -> Work[dict[int, dict[str, Any]]]:
        """Send a GET request to all other consoles, and return the successful responses by broker id.

        `query` may be a function of the broker id. It gets `local=true`, so that the other consoles do not forward the
        request again.
        """
        sent = {}
        for broker_id, address in self._addresses.items():
            own = query if isinstance(query, str) else query(broker_id)
            sent[broker_id] = self._client.send(*address, Request("GET", path, f"{own}&local=true".lstrip("&")))
        responses = {}
        for broker_id, reply in sent.items():
            try:
                response = yield reply
            except OSError:
                continue
            if response.status == 200:
                responses[broker_id] = json.loads(response.body)
        return responses


def left_out(broker: Broker, responded: Collection[int], what: str) -> list[str]:
    """Return a gap's text for each other broker that has not responded. `what` is its part, such as "connections"."""
    missing = sorted(broker.metadata.image.cluster.brokers.keys() - {broker.node_id, *responded})
    return [f"no console has responded for broker {each}, so its {what} are left out" for each in missing]
