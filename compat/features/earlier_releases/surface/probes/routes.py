"""Prints the HTTP routes with their methods. A placeholder is written as {}, because its name is not public.

The registry and the REST API have routing tables. The other services compare paths in their code, so a cluster is asked
for each path that this code names.
"""

from __future__ import annotations

import json
import re
from collections.abc import Iterator
from contextlib import closing
from http.client import HTTPConnection
from pathlib import Path
from typing import Any, Final
from urllib.parse import urlsplit

import klamm
from klamm.registry.api import RegistryApi
from klamm.rest.api import RestApi
from klamm.testing import Cluster

_SOURCES: Final = {"console": "console/*.py", "metrics": "metrics/service.py", "control": "control/http_api.py"}
_NOT_SERVED: Final = (404, 405)
_TIMEOUT_S: Final = 60


def _table(subject: str, node: Any) -> Iterator[tuple[str, list[str]]]:
    if node.methods:
        yield subject if "/" in subject else f"{subject}/", list(node.methods)
    for segment, child in node.fixed.items():
        yield from _table(f"{subject}/{segment}", child)
    if node.named is not None:
        yield from _table(f"{subject}/{{}}", node.named)


def _is_served(url: str, method: str, path: str) -> bool:
    parts = urlsplit(url)
    secret = parts.path.rstrip("/").removesuffix("/console").removesuffix("/metrics")
    with closing(HTTPConnection(parts.netloc, timeout=_TIMEOUT_S)) as connection:
        connection.request(
            method, secret + path, "{}" if method == "POST" else None, {"Content-Type": "application/json"}
        )
        return connection.getresponse().status not in _NOT_SERVED


def _served(service: str, url: str) -> Iterator[tuple[str, list[str]]]:
    if any(_is_served(url, method, "/api/no-such-route") for method in ("GET", "POST")):
        raise RuntimeError(f"the {service} service does not refuse an unknown path, so its routes cannot be told")
    source = "".join(path.read_text("utf-8") for path in Path(klamm.__file__).parent.glob(_SOURCES[service]))
    for path in set(re.findall(r'"(/[a-z][\w./-]*)"', source)):
        if methods := [method for method in ("GET", "POST") if _is_served(url, method, path)]:
            yield f"route {service} {path}", methods


def surface() -> dict[str, list[str]]:
    unused: Any = None
    entries = dict(_table("route registry ", RegistryApi(unused)._routes._root))
    entries.update(_table("route rest ", RestApi(unused, unused, unused)._routes._root))
    with Cluster(console=True, metrics=True, registry=True, control=True) as cluster:
        for service in _SOURCES:
            entries.update(_served(service, getattr(cluster, f"{service}_url")))
    return entries


if __name__ == "__main__":
    print(json.dumps(surface()))
