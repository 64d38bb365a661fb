"""Connects to the Schema Registry that `--registry` names: a URL, or `auto` for the broker's own."""

from __future__ import annotations

import argparse

from klamm.cli.commands.own_registry import find_registry, is_confirmed
from klamm.cli.commands.parts import AUTO_REGISTRY
from klamm.cli.commands.registry_client import RegistryClient
from klamm.cli.connecting import access_of, open_client, servers_of
from klamm.client.blocking import Unreachable
from klamm.client.registry_lookup import may_ask_for_registry


def connect_registry(url: str, args: argparse.Namespace) -> RegistryClient:
    """Connect to the registry. Raises ValueError, OSError or ProtocolError."""
    if url != AUTO_REGISTRY:
        return RegistryClient(url, args)
    # Credentials go only to a registry that the user has named.
    return RegistryClient(_brokers_registry(args), argparse.Namespace(command_config=None, timeout=args.timeout))


def _brokers_registry(args: argparse.Namespace) -> str:
    try:
        with open_client(servers_of(args), access_of(args), args.timeout) as client:
            registry = find_registry(client)
            if registry is None and not client.run(may_ask_for_registry()):
                reason = "asking the broker for its Schema Registry needs DESCRIBE_CONFIGS on the cluster"
                raise ValueError(f"{reason}: pass --registry URL")
    except Unreachable as error:
        raise ValueError(f"pass --registry URL, because no broker responds that could name one: {error}") from None
    if registry is None:
        raise ValueError("the broker names no Schema Registry: pass --registry URL")
    if not registry.url:
        raise ValueError("the broker runs no Schema Registry: start it with --http, or pass --registry URL")
    if not registry.is_open:
        raise ValueError(f"the broker's Schema Registry has TLS, a login or ACLs: pass --registry {registry.url}")
    if not is_confirmed(registry, args.timeout):
        raise ValueError(f"the broker's Schema Registry does not respond at {registry.url}: pass --registry URL")
    return registry.url
