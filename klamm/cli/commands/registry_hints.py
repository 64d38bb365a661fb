"""Finds a cluster's Schema Registry, and words the hints of `produce` and `consume` if no registry was named.

A hint must not disturb the command, the cluster or a test. So it uses its own connections, which have a short timeout
and are exempt from fault rules. It first asks for the user's permissions, because a denied request would be audited.
"""

from __future__ import annotations

import argparse
import json
import time
from contextlib import suppress
from typing import TYPE_CHECKING, Any, Final

from klamm.cli.commands.parts import registry_url
from klamm.cli.connecting import parse_bootstrap
from klamm.client.blocking import Client
from klamm.client.operation import LOOKUP_CLIENT_ID
from klamm.client.registry_lookup import NamedRegistry, last_record, named_registry
from klamm.kproto.errors import KafkaError, ProtocolError
from klamm.kproto.records import Record
from klamm.schemas.record_json import PARTS, apparent_schema_id
from klamm.schemas.wire_prefix import header_name, naming_header

if TYPE_CHECKING:
    from klamm.cli.commands.registry_client import RegistryClient
    from klamm.http.message import Request, Response
    from klamm.record_tools.write_check.check import TargetRegistry

_TIMEOUT_S: Final = 0.5
_SCHEMA_TIMEOUT_S: Final = 2.0
"""The time for all requests of the write check to a registry that the user has not named."""
_FAILURES: Final = (KafkaError, ProtocolError, OSError, ValueError)


def hint_for_produce(client: Client, args: argparse.Namespace, topic: str) -> str:
    """Return what to pass if the topic, which must exist, has a schema. Otherwise return ""."""
    if _has_chosen(args):
        return ""
    with suppress(*_FAILURES), client.for_lookups(_TIMEOUT_S, retry_s=0) as own:
        registry = find_registry(own)
        if registry is not None and not registry.url:
            return ""  # klamm without a registry
        evidence = ""
        if registry is not None and is_confirmed(registry, _TIMEOUT_S):
            evidence = _subject_evidence(registry, topic)
        elif record := own.run(last_record(topic)):
            evidence = _record_evidence(record, topic)
        if evidence:
            return f"{evidence}, but the input is sent as it is: to encode it, {_advice(registry)}"
    return ""


def hint_for_other_registry(client: Client, named: RegistryClient) -> str:
    """Warn if the cluster runs its own registry, and the named one is another cluster's. Otherwise return ""."""
    with suppress(*_FAILURES, LookupError, TypeError), client.for_lookups(_TIMEOUT_S, retry_s=0) as own:
        registry = find_registry(own)
        if registry is None or registry.url in ("", named.address):
            return ""
        if named.ask("/v1/metadata/id")["scope"]["clusters"]["kafka-cluster"] != registry.cluster_id:
            return (
                f"the schema ids come from {named.address}, which is another cluster's registry. A consumer that asks "
                f"this cluster's own at {registry.url} gets other schemas for them: pass that one as --registry"
            )
    return ""


def brokers_registry(client: Client, args: argparse.Namespace) -> TargetRegistry:
    """Return the registry with which to check schema ids if the user has named none."""
    from klamm.record_tools.write_check.check import TargetRegistry  # imported late: `consume` does not need it

    if _has_chosen(args):
        return TargetRegistry()
    with suppress(*_FAILURES), client.for_lookups(_TIMEOUT_S, retry_s=0) as own:
        registry = find_registry(own)
        if registry is not None and not registry.url:
            return TargetRegistry()  # klamm without a registry
        if registry is not None and is_confirmed(registry, _TIMEOUT_S):
            from klamm.schemas.lookup import Schemas  # imported late: it loads asyncio

            return TargetRegistry(Schemas(_LimitedRequests(registry)))
    return TargetRegistry(is_unknown=True)


class _LimitedRequests:
    """Sends requests to a registry, and raises TimeoutError once all of them together have used up their time."""

    def __init__(self, registry: NamedRegistry) -> None:
        self._registry, self._left_s = registry, _SCHEMA_TIMEOUT_S

    def __call__(self, request: Request) -> Response:
        from klamm.http.message import Response

        if self._left_s <= 0:
            raise TimeoutError
        start_s = time.monotonic()
        try:
            return Response(*_send(self._registry, request.path, request.query, timeout_s=self._left_s))
        finally:
            self._left_s -= time.monotonic() - start_s


def find_registry(client: Client) -> NamedRegistry | None:
    """Ask a broker for its registry. Returns None if it cannot tell. Raises KafkaError or ProtocolError."""
    (server,) = parse_bootstrap(client.server)
    return client.run(named_registry(server.host))


def is_confirmed(registry: NamedRegistry, timeout_s: float) -> bool:
    """Return whether the cluster's own registry responds at the URL, without credentials.

    Behind a port mapping, the port that the broker names can belong to another cluster's registry.
    """
    if not registry.is_open:
        return False
    try:
        cluster_id = _get(registry, "/v1/metadata/id", timeout_s)["scope"]["clusters"]["kafka-cluster"]
    except (OSError, ValueError, LookupError, TypeError):
        return False
    return bool(cluster_id == registry.cluster_id)


def _has_chosen(args: argparse.Namespace) -> bool:
    """Return whether the user has named a registry, or has declined one with `--registry ""`."""
    return args.registry is not None or bool(registry_url(args))


def _get(registry: NamedRegistry, target: str, timeout_s: float) -> Any:
    _, body = _send(registry, target, timeout_s=timeout_s)
    return json.loads(body)


def _send(registry: NamedRegistry, path: str, query: str = "", *, timeout_s: float) -> tuple[int, bytes]:
    from klamm.cli.http_access import parse_url, send  # imported late: most commands need no HTTP

    url = parse_url(registry.url, is_https=False)
    if url is None:
        raise ValueError(f"{registry.url} is not a URL")
    target = f"{path}?{query}" if query else path
    status, body, _ = send(url, None, timeout_s, "GET", target, b"", "", agent=LOOKUP_CLIENT_ID)
    return status, body


def _subject_evidence(registry: NamedRegistry, topic: str) -> str:
    subjects = _get(registry, f"/subjects?subjectPrefix={topic}-", _TIMEOUT_S)  # a list, because it causes no 404
    found = [f"{topic}-{part}" for part in PARTS if f"{topic}-{part}" in subjects]
    return f"{topic} has a schema ({', '.join(found)})" if found else ""


def _record_evidence(record: Record, topic: str) -> str:
    for part, data in ("value", record.value or b""), ("key", record.key or b""):
        if naming_header(part, record.headers):
            return f"a record of {topic} has the header {header_name(part)}"
        is_long_key = part == "key" and len(data) == 8  # from 16,777,216 on, a long begins like a schema id
        if not is_long_key and (schema_id := apparent_schema_id(data)):
            return f"a {part} of {topic} begins with what looks like schema id {schema_id}"
    return ""


def _advice(registry: NamedRegistry | None) -> str:
    if registry is not None and is_confirmed(registry, _TIMEOUT_S):
        return f"pass --registry {registry.url}"
    if registry is not None and registry.url:
        return f"pass --registry URL (the broker names {registry.url})"
    return "pass --registry with the URL of your Schema Registry"
