"""The proxy, with one listening port per node address and one link per connection.

It learns the node addresses from the responses that it forwards, and sends no requests of its own.
"""

from __future__ import annotations

import asyncio
import logging
from typing import TYPE_CHECKING, Final

from klamm.kproto.frame import SCRATCH_BYTES, SpareBuffers
from klamm.kproto.message_summary import TopicNames
from klamm.proxy.link import Link
from klamm.system.addresses import address_text, port_chosen_by
from klamm.system.tcp import seen_from

if TYPE_CHECKING:
    from collections.abc import Callable

    from klamm.kproto.frame import Chunks
    from klamm.proxy.addresses import Address
    from klamm.proxy.faults import Faults
    from klamm.proxy.watcher import Watcher
    from klamm.runtime.clock import Clock
    from klamm.runtime.network import Listening, Network

log = logging.getLogger(__name__)

_ANY_HOST: Final = ("", "0.0.0.0", "::")


class Proxy:
    """Proxies clients to the cluster that the server `to` belongs to.

    - `listen` is the proxy's bootstrap address. Port 0 picks a free port.
    - `ports` has the ports for the other nodes, on the same host. By default, free ports are used.
    - `advertise` is the host name to put into responses. The default is the host that the client connected to.
    - `hides_unknown_versions` offers clients only the APIs and versions that the proxy can read.
    """

    def __init__(
        self,
        listen: Address,
        to: Address,
        *,
        network: Network,
        clock: Clock,
        upstream: Network | None = None,
        watcher: Watcher | None = None,
        faults: Faults | None = None,
        names: TopicNames | None = None,
        advertise: str | None = None,
        ports: range | None = None,
        hides_unknown_versions: bool = True,
    ) -> None:
        self.network = upstream or network
        """The `Network` through which the proxy connects to the servers."""
        self.clock = clock
        self.watcher = watcher
        self.on_sent: Callable[[int, Chunks], None] | None = None
        """A callback that gets a link's id and the bytes that are about to be written to its client.

        Unlike the watcher, it sees responses after fault rules have changed, delayed or dropped them.
        """
        self.hides_unknown_versions = hides_unknown_versions
        self.hidden_versions: set[str] = set()
        """The descriptions of the APIs and versions that were hidden so far. Each gets only one note."""
        self.faults = faults
        self.names = names or TopicNames()
        self.scratch = memoryview(bytearray(SCRATCH_BYTES))
        self.spares = SpareBuffers()
        self.to = to
        self._listen_host, self._listen_port = listen
        self._listen_network = network
        self._advertise = advertise
        self._ports = iter(ports) if ports is not None else None
        self._listening: dict[Address, Listening] = {}
        self._opening: dict[Address, asyncio.Lock] = {}
        self._links: dict[int, Link] = {}
        self._next_id = 0

    async def start(self) -> None:
        """Listen on the bootstrap address. Raises OSError."""
        await self._listen_for(self.to, self._listen_port)

    @property
    def port(self) -> int:
        """The port of the bootstrap address."""
        return self._listening[self.to].port

    @property
    def address(self) -> str:
        """The bootstrap address for clients on this machine."""
        host = self._listen_host
        return address_text("127.0.0.1" if host in _ANY_HOST else host, self.port)

    @property
    def node_ports(self) -> dict[Address, int]:
        """The proxy's port for each server address."""
        return {address: listening.port for address, listening in self._listening.items()}

    async def stop(self) -> None:
        """Close all ports and connections."""
        for listening in self._listening.values():
            await listening.close()
        for link in list(self._links.values()):
            link.end("proxy")
        self._listening.clear()

    # -- for the links --

    def local_address(self, link: Link, address: Address) -> Address | None:
        """Return the address that the link's client must use for `address`, or None until `open_port` has opened it."""
        listening = self._listening.get(address)
        if listening is None:
            return None
        return self._advertise or seen_from(self._listen_host, link.local_host), listening.port

    async def open_port(self, address: Address) -> None:
        """Open a port for a server's address if there is none. Raises OSError."""
        async with self._opening.setdefault(address, asyncio.Lock()):
            if address not in self._listening:
                port = 0 if self._ports is None else next(self._ports, 0)
                with port_chosen_by("--node-ports"):
                    await self._listen_for(address, port)
                if self._ports is not None and not port:
                    chosen = self._listening[address].port
                    log.warning("the range of node ports is too small: %s:%d has port %d", *address, chosen)

    def on_end(self, link: Link) -> None:
        """Remove a closed link."""
        self._links.pop(link.id, None)
        if self.faults is not None:
            self.faults.forget_connection(link.id)

    async def _listen_for(self, address: Address, port: int) -> None:
        def accept() -> asyncio.BaseProtocol:
            self._next_id += 1
            link = self._links[self._next_id] = Link(self, self._next_id, address)
            return link.client_side

        self._listening[address] = await self._listen_network.listen(accept, self._listen_host, port)
