"""The Schema Registry that `produce` and `consume` use if the user has named none: the broker's own.

The lookup must not disturb the command, the cluster or a test. So it uses its own connections, which have a short
timeout and are exempt from fault rules. It first asks for the user's permissions, because a denial would be audited.
"""

from __future__ import annotations

import argparse
import json
from contextlib import suppress
from functools import cached_property
from typing import TYPE_CHECKING, Any, Final

from klamm.cli.commands.parts import registry_url
from klamm.cli.connecting import parse_bootstrap
from klamm.client.operation import LOOKUP_CLIENT_ID
from klamm.client.registry_lookup import NamedRegistry, named_registry
from klamm.kproto.errors import KafkaError, ProtocolError
from klamm.schemas.record_json import PARTS

if TYPE_CHECKING:
    from klamm.cli.commands.registry_client import RegistryClient
    from klamm.client.blocking import Client

_TIMEOUT_S: Final = 2.0
FAILURES: Final = (KafkaError, ProtocolError, OSError, ValueError)


class OwnRegistry:
    """Looks for the cluster's registry on first use. It `is_wanted` unless the user has named or declined one."""

    def __init__(self, client: Client, args: argparse.Namespace) -> None:
        self._client, self._timeout_s = client, args.timeout
        self.is_wanted = args.registry is None and not registry_url(args)

    @cached_property
    def named(self) -> NamedRegistry | None:
        """What the broker says about its registry, or None if it cannot tell."""
        with suppress(*FAILURES), self._client.for_lookups(_TIMEOUT_S, retry_s=0) as own:
            return find_registry(own)
        return None

    @cached_property
    def url(self) -> str:
        """The URL of a registry that is wanted and confirmed, or ""."""
        registry = self.named if self.is_wanted else None
        return registry.url if registry is not None and is_confirmed(registry, _TIMEOUT_S) else ""

    @property
    def is_unknown(self) -> bool:
        """Whether the cluster may have a registry that klamm cannot ask."""
        return self.is_wanted and not self.url and (self.named is None or bool(self.named.url))

    @cached_property
    def connection(self) -> RegistryClient:
        """A client for `url`, without the user's credentials. Raises ValueError, OSError or ProtocolError."""
        from klamm.cli.commands.registry_client import RegistryClient  # imported late: it loads asyncio

        access = argparse.Namespace(command_config=None, timeout=self._timeout_s)
        return RegistryClient(self.url, access, LOOKUP_CLIENT_ID)

    def parts_with_subject(self, topic: str) -> list[str]:
        """Return which of "key" and "value" have a subject. Raises OSError or ValueError."""
        # A list causes no 404, which would be an error in a test's report.
        subjects = _get(self.url, f"/subjects?subjectPrefix={topic}-", self._timeout_s) if self.url else []
        return [part for part in PARTS if f"{topic}-{part}" in subjects]

    @property
    def advice(self) -> str:
        """How to name a registry that klamm cannot use by itself."""
        if self.named is not None and self.named.url:
            return f"pass --registry URL (the broker names {self.named.url})"
        return "pass --registry with the URL of your Schema Registry"


def find_registry(client: Client) -> NamedRegistry | None:
    """Ask a broker for its registry. Returns None if it cannot tell. Raises KafkaError or ProtocolError."""
    (server,) = parse_bootstrap(client.server)
    return client.run(named_registry(server.host))


def is_confirmed(registry: NamedRegistry, timeout_s: float) -> bool:
    """Return whether the cluster's own registry responds at the URL, without credentials.

    Behind a port mapping, the port that the broker names can belong to another cluster's registry.
    """
    if not registry.is_open or not registry.url:
        return False
    try:
        cluster_id = _get(registry.url, "/v1/metadata/id", timeout_s)["scope"]["clusters"]["kafka-cluster"]
    except (OSError, ValueError, LookupError, TypeError):
        return False
    return bool(cluster_id == registry.cluster_id)


def _get(address: str, target: str, timeout_s: float) -> Any:
    from klamm.cli.http_access import parse_url, send  # imported late: most commands need no HTTP

    url = parse_url(address, is_https=False)
    if url is None:
        raise ValueError(f"{address} is not a URL")
    _, body, _ = send(url, None, timeout_s, "GET", target, b"", "", agent=LOOKUP_CLIENT_ID)
    return json.loads(body)
