"""Queries the consoles of other brokers for broker-local data, such as connections."""

from __future__ import annotations

import json
from typing import TYPE_CHECKING, Any, Final

from klamm.http.client import HttpClient
from klamm.http.message import Request

if TYPE_CHECKING:
    from collections.abc import Mapping

    from klamm.runtime.clock import Clock
    from klamm.runtime.network import Network
    from klamm.runtime.steps import Work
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

    def ask(self, path: str, query: str) -> Work[list[dict[str, Any]]]:
        """Send a GET request to all other consoles, and return the successful responses.

        The query gets `local=true`, so that the other consoles do not forward the request again.
        """
        query = f"{query}&local=true" if query else "local=true"
        sent = [self._client.send(*address, Request("GET", path, query)) for address in self._addresses.values()]
        responses = []
        for reply in sent:
            try:
                response = yield reply
            except OSError:
                continue
            if response.status == 200:
                responses.append(json.loads(response.body))
        return responses
