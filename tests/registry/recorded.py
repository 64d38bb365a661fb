"""Replays recorded HTTP exchanges against an in-memory registry."""

from __future__ import annotations

import gzip
import json
from collections.abc import Iterator
from pathlib import Path
from typing import Any

from klamm.http.message import Request, Response
from klamm.kproto.records import batches, iter_records
from klamm.registry.api import V1, RegistryApi
from klamm.registry.schema_store import SchemaStore
from klamm.runtime.io_thread import InlineIo
from klamm.runtime.reply import Reply
from klamm.runtime.runtime import Runtime
from tests.clock import FakeClock
from tests.coordinators.group_harness import FakePartition

DATA = Path(__file__).parents[1] / "data" / "registry"
_TIMES = ("ts", "createTs", "updateTs")


def rows(name: str) -> Iterator[dict[str, Any]]:
    """The lines of a file in `tests/data/registry`."""
    with gzip.open(DATA / f"{name}.jsonl.gz", "rt", encoding="utf-8") as file:
        yield from map(json.loads, file)


class Registry:
    """A registry whose topic is in memory."""

    def __init__(self, partition: FakePartition | None = None) -> None:
        self.partition = partition or FakePartition()
        self.clock = FakeClock()
        self.store = SchemaStore(Runtime(self.clock, new_io=lambda *_: InlineIo()))
        self.store.on_leadership(self.partition)
        self.api = RegistryApi(self.store)

    def request(
        self, method: str, path: str, body: Any = None, headers: dict[str, str | None] | None = None
    ) -> Response:
        """`body`: bytes, or an object that is sent as JSON."""
        data = body if isinstance(body, bytes) else b"" if body is None else json.dumps(body).encode()
        sent: dict[str, str | None] = {"accept": V1} | ({} if body is None else {"content-type": V1})
        sent |= {name.lower(): value for name, value in (headers or {}).items()}
        path, _, query = path.partition("?")
        given = {name: value for name, value in sent.items() if value is not None}
        response = self.api(Request(method, path, query, given, data))
        return response.result() if isinstance(response, Reply) else response

    def json(self, method: str, path: str, body: Any = None) -> Any:
        return json.loads(self.request(method, path, body).body)

    def records(self) -> list[tuple[str, str | None]]:
        """All records of the topic."""
        return [
            (bytes(record.key or b"").decode(), None if record.value is None else bytes(record.value).decode())
            for batch in batches(bytes(self.partition.data))
            for record in iter_records(batch)
        ]


def play(registry: Registry, row: dict[str, Any]) -> tuple[Any, Any]:
    """Send a recorded request. Returns the actual and the recorded response, in a form that can be compared."""
    body = row["raw"].encode() if "raw" in row else row.get("body")
    response = registry.request(row["method"], row["path"], body, row.get("headers"))
    text = "" if row["method"] == "HEAD" else response.body.decode()
    actual = (response.status, response.content_type, text if "text" in row else comparable(json.loads(text)))
    recorded = row["text"] if "text" in row else comparable(row["json"])
    return actual, (row["status"], row["answer_headers"].get("content-type"), recorded)


def comparable(tree: Any) -> Any:
    """Without times, and without the texts of errors, which quote Java's classes."""
    if isinstance(tree, list):
        return [comparable(item) for item in tree]
    if isinstance(tree, dict):
        is_error = "error_code" in tree
        return {k: comparable(v) for k, v in tree.items() if k not in _TIMES and not (is_error and k == "message")}
    return tree
