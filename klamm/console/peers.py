"""The consoles of other brokers: they know what only their own broker knows, such as its connections."""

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
    from klamm.server.config.addresses import Address

_TIMEOUT_MS: Final = 2000.0


class Peers:
    def __init__(
        self, addresses: Mapping[int, Address], network: Network, clock: Clock, headers: Mapping[str, str] | None = None
    ) -> None:
        """`addresses`: those of the other consoles, by broker. `headers`: those that identify this node."""
        self._addresses = addresses
        self._client = HttpClient(network, clock, _TIMEOUT_MS, headers)

    def ask(self, path: str, query: str) -> Work[list[dict[str, Any]]]:
        """The responses of those that can be reached. `local` in the query keeps them from asking others in turn."""
        query = f"{query}&local=true" if query else "local=true"
        sent = [self._client.send(*address, Request("GET", path, query)) for address in self._addresses.values()]
        found = []
        for reply in sent:
            try:
                response = yield reply
            except OSError:
                continue
            if response.status == 200:
                found.append(json.loads(response.body))
        return found
