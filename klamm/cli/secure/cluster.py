"""`klamm start --secure --brokers N`: every broker has a protected listener for clients, besides the open ones.

The nodes find each other over listeners on this machine that need no password.
"""

from __future__ import annotations

import argparse
import sys
from collections.abc import Callable, Mapping, Sequence
from pathlib import Path
from typing import TYPE_CHECKING, Any

from klamm.cli.secure.start import describe, preset_of
from klamm.presets.preset import beside
from klamm.presets.users import scram_credentials, start_issuer
from klamm.seams import SystemEntropy
from klamm.server.config.addresses import address_text
from klamm.server.config.client_listener import advertised_host
from klamm.server.config.local_cluster import CLIENTS
from klamm.server.config.profiles import CONTROLLER, DEFAULT_HOST, DEFAULT_PORT

if TYPE_CHECKING:
    from klamm.server.config.local_cluster import LocalNode


class SecureCluster:
    def __init__(self, args: argparse.Namespace, free_ports: Callable[[int], list[int]]) -> None:
        """Creates the certificates if they are missing. Raises ConfigError, OSError."""
        self._args, self._host = args, args.host or DEFAULT_HOST
        first = DEFAULT_PORT if args.port is None else args.port
        self._ports = [first + index for index in range(args.brokers)] if first else free_ports(args.brokers)
        self._addresses = {
            index + 1: address_text(advertised_host(self._host), port) for index, port in enumerate(self._ports)
        }
        """For clients, by broker."""
        self._preset = preset_of(args)
        self._is_introduced = False

    @property
    def is_encrypted(self) -> bool:
        """Whether clients need TLS."""
        return self._preset.files is not None

    async def start(self) -> None:
        """Start what runs besides the nodes."""
        if self._preset.mechanism == "OAUTHBEARER":
            self._issuer = await start_issuer(Path(self._args.secure_dir).absolute(), self._host)
            self._preset = self._preset._replace(token_url=self._issuer.url)

    def overrides(self, node: LocalNode) -> Mapping[str, str]:
        """The settings of a node for its clients."""
        if not node.port:
            return {}
        listeners = [f"{CLIENTS}://{DEFAULT_HOST}:{node.port}"]
        if node.controller_port:
            listeners.append(f"{CONTROLLER}://{node.quorum_address}")
        settings = beside(self._preset, ",".join(listeners))
        address = address_text(self._host, self._ports[node.node_id - 1])
        return {**settings, "listeners": f"{self._preset.protocol}://{address},{','.join(listeners)}"}

    def with_addresses(self, ready: Mapping[str, Any]) -> dict[str, Any]:
        """The contents of the ready file, with the addresses for clients."""
        nodes = [{**node, "address": self._addresses.get(node["id"], node["address"])} for node in ready["nodes"]]
        brokers = [node["address"] for node in nodes if node["id"] in self._addresses]
        return {**ready, "nodes": nodes, "bootstrap_servers": ",".join(brokers)}

    def introduce(self, bootstrap: str, nodes: Sequence[LocalNode]) -> None:
        """Create the users when the cluster serves for the first time, and print how clients connect."""
        if self._is_introduced:
            return
        self._is_introduced = True
        if self._preset.scram_users:
            from klamm.kproto.messages.alter_user_scram_credentials import AlterUserScramCredentialsResponse
            from klamm.kproto.messages.describe_user_scram_credentials import (
                DescribeUserScramCredentialsRequest,
                DescribeUserScramCredentialsResponse,
            )
            from klamm.wire_client import WireClient

            broker = next(node for node in nodes if node.port)
            with WireClient(f"{DEFAULT_HOST}:{broker.port}") as client:
                users = client.ask(
                    DescribeUserScramCredentialsRequest(users=None), 0, DescribeUserScramCredentialsResponse
                )
                request = scram_credentials(SystemEntropy(), self._preset, {row.user for row in users.results})
                client.ask(request, 0, AlterUserScramCredentialsResponse)
        text = describe(self._preset, bootstrap, self._args)
        print(text, file=sys.stderr if self._args.ready_file == "-" else sys.stdout, flush=True)
