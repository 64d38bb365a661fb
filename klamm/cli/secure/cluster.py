"""`klamm start --secure --brokers N`: every broker has a protected listener for clients.

The nodes reach each other over further listeners on this machine, which serve only nodes.
"""

from __future__ import annotations

import argparse
import sys
from collections.abc import Callable, Mapping
from pathlib import Path
from typing import TYPE_CHECKING, Any

from klamm.cli.secure.start import describe, preset_of
from klamm.presets.preset import beside
from klamm.presets.users import start_issuer
from klamm.server.config.addresses import Address, address_text
from klamm.server.config.client_listener import advertised_host
from klamm.server.config.profiles import DEFAULT_HOST, DEFAULT_PORT

if TYPE_CHECKING:
    from klamm.server.config.local_cluster import LocalNode


class SecureCluster:
    def __init__(self, args: argparse.Namespace, free_ports: Callable[[int], list[int]]) -> None:
        """Creates the certificates if they are missing. Raises ConfigError, OSError."""
        self._args, self._host = args, args.host or DEFAULT_HOST
        first = DEFAULT_PORT if args.port is None else args.port
        ports = [first + index for index in range(args.brokers)] if first else free_ports(args.brokers)
        self.addresses = {node_id: Address(advertised_host(self._host), port) for node_id, port in enumerate(ports, 1)}
        """Those for clients, by broker."""
        self.preset = preset_of(args)
        self._is_introduced = False

    async def start(self) -> None:
        """Start what runs besides the nodes."""
        if self.preset.mechanism == "OAUTHBEARER":
            self._issuer = await start_issuer(Path(self._args.secure_dir).absolute(), self._host)
            self.preset = self.preset._replace(token_url=self._issuer.url)

    def overrides(
        self, node: LocalNode, secret: str, given: Mapping[str, str], own: Mapping[str, str]
    ) -> dict[str, str]:
        """Those of a node. The preset overrides the user's `given` settings, but not the user's `own` overrides."""
        chosen = self.preset
        if node.port:
            listener = f"{chosen.protocol}://{address_text(self._host, self.addresses[node.node_id].port)}"
            chosen = chosen._replace(settings={**chosen.settings, "listeners": listener})
        overrides = {**chosen.settings, **own}
        return overrides | beside(chosen, node, secret, {**given, **overrides})

    def with_addresses(self, ready: Mapping[str, Any]) -> dict[str, Any]:
        """The contents of the ready file, with the addresses for clients."""
        addresses = {node_id: address_text(*address) for node_id, address in self.addresses.items()}
        nodes = [{**node, "address": addresses.get(node["id"], node["address"])} for node in ready["nodes"]]
        return {**ready, "nodes": nodes, "bootstrap_servers": ",".join(addresses.values())}

    def introduce(self, bootstrap: str) -> None:
        """Print how clients connect, when the cluster serves for the first time."""
        if not self._is_introduced:
            self._is_introduced = True
            text = describe(self.preset, bootstrap, self._args)
            print(text, file=sys.stderr if self._args.ready_file == "-" else sys.stdout, flush=True)
