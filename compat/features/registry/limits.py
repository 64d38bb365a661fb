"""`python -m compat.features.registry.limits` tries values at and beyond the limits in klamm/schemas/README.md. Linux
only.

Each case gets a new broker with at most 1 GiB of data. Meanwhile a Kafka client sends ApiVersions every 2 ms.
"""

from __future__ import annotations

import base64
import http.client
import json
import re
import resource
import socket
import subprocess
import sys
import time
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing, contextmanager
from pathlib import Path
from typing import Any
from urllib.parse import quote, urlsplit

from klamm.kproto.varint import write_varint

_API_VERSIONS = b"\0\0\0\x0a\0\x12\0\0\0\0\0\x07\0\0"


class Broker:
    def __init__(self, pid: int, ready: dict[str, str]) -> None:
        self.pid, self.port = pid, int(ready["bootstrap_servers"].rpartition(":")[2])
        self._http_port = urlsplit(ready["registry"].split(",")[0]).port

    def ask(self, path: str, body: Any = None, kind: str = "json") -> tuple[int, str]:
        data = body if body is None or isinstance(body, str) else json.dumps(body)
        with closing(http.client.HTTPConnection("127.0.0.1", self._http_port, timeout=120)) as link:
            link.request(
                "POST" if data else "GET", path, data and data.encode(), {"Content-Type": f"application/{kind}"}
            )
            response = link.getresponse()
            return response.status, response.read().decode()

    def register(self, subject: str, kind: str, text: str, references: Any = ()) -> tuple[int, Any]:
        body = {"schemaType": kind, "schema": text, "references": list(references)}
        status, response = self.ask(f"/subjects/{quote(subject, safe='')}/versions", body)
        return status, json.loads(response)

    def send(self, topic: str, form: str, value: str, schema_id: int | None = None) -> tuple[int, str]:
        body = f'{{"value_schema_id": {json.dumps(schema_id)}, "records": [{{"value": {value}}}]}}'
        return self.ask(f"/topics/{topic}", body, f"vnd.kafka.{form}.v2+json")


@contextmanager
def started() -> Iterator[Broker]:
    command = [sys.executable, "-m", "klamm", "start", "--memory", "--port", "0", "--http", "0", "--ready-file", "-"]
    command += ["--log-level", "warning", "--override", "message.max.bytes=16000000"]
    with subprocess.Popen(command, stdout=subprocess.PIPE) as process:
        try:
            assert process.stdout is not None
            resource.prlimit(process.pid, resource.RLIMIT_DATA, (1 << 30, 1 << 30))
            yield Broker(process.pid, json.loads(process.stdout.readline()))
        finally:
            process.kill()


def _record(name: str, /, **fields: Any) -> dict[str, Any]:
    return {"type": "record", "name": name, "fields": [{"name": key, "type": kind} for key, kind in fields.items()]}


def _array(items: Any) -> dict[str, Any]:
    return {"type": "array", "items": items}


def _rows(count: int) -> str:
    return json.dumps({"all": [{"id": number, "name": f"name {number}"} for number in range(count)]})


ROWS = {
    "AVRO": _record("R", all=_array(_record("Row", id="long", name=["null", "string"]))),
    "PROTOBUF": 'syntax = "proto3"; message M { repeated Row all = 1; } message Row { int64 id = 1; string name = 2; }',
    "JSON": {"properties": {"all": _array({"properties": {"id": {"type": "integer"}, "name": {"type": "string"}}})}},
}
_COUNTS = (3000, 30_000, 300_000)
_FIELDS = "".join(f"int64 f{number} = {number};" for number in range(2, 2000))
_WIDE = f'syntax = "proto3"; message M {{ repeated M all = 1; {_FIELDS} }}'
_EITHER = _record("And", left=["null", "And", _record("Or", left=["null", "And", "Or"])])
CASES: dict[str, tuple[str, Any, str | bytes]] = {
    # A text is sent by REST and then shown; bytes are only shown.
    **{f"{kind}, {count:,} rows": (kind, ROWS[kind], _rows(count)) for kind in ROWS for count in _COUNTS},
    "300,000 numbers": ("PROTOBUF", "message M { repeated int32 all = 1; }", json.dumps({"all": [1] * 300_000})),
    "200,000 texts": ("AVRO", _array("string"), json.dumps(["a"] * 200_000)),
    "2,100,000 numbers": ("AVRO", _array("int"), json.dumps([1] * 2_100_000)),
    "a wrong value in 90 unions": ("AVRO", _EITHER, '{"left":' * 90 + "1" + "}" * 90),
    "2^60 nulls": ("AVRO", _array("null"), write_varint(1 << 60) + b"\0"),
    "a million levels of Avro": ("AVRO", _record("R", next=["null", "R"]), b"\x02" * 1_000_000),
    "a million levels of JSON": ("JSON", {}, "[" * 1_000_000),
    "500,000 empty messages": ("PROTOBUF", _WIDE, b"\0" + b"\x0a\0" * 500_000),
    "2^40 alternatives": ("JSON", {"anyOf": [_array({"$ref": "#"})] * 2}, "[" * 40 + "1" + "]" * 40),
    "a pattern that backtracks": ("JSON", {"pattern": "^(a|aa)+$"}, f'"{"a" * 100}!"'),
}  # fmt: skip


def _work(broker: Broker, kind: str, schema: Any, value: str | bytes) -> Callable[[], str]:
    schema_id = broker.register("t-value", kind, schema if isinstance(schema, str) else json.dumps(schema))[1]["id"]
    data = b"\0" + schema_id.to_bytes(4, "big") + (value if isinstance(value, bytes) else b"")
    broker.send("t", "binary", json.dumps(base64.b64encode(data).decode()))
    broker.ask("/api/cluster")  # imports the console

    def work() -> str:
        if isinstance(value, str):
            status, text = broker.send("t", {"JSON": "jsonschema"}.get(kind, kind.lower()), value, schema_id)
            if status != 200:
                return f"{status}: …{json.loads(text)['message'][-70:]}"
        shown = json.loads(broker.ask("/api/records?topic=t&limit=1")[1])["records"][0]["value"]
        return f"bytes: …{shown['problem'][-70:]}" if "problem" in shown else f"shown, {shown['size']:,} bytes"

    return work


def main() -> None:
    for name, case in CASES.items():
        with (
            started() as broker,
            ThreadPoolExecutor(1) as pool,
            socket.create_connection(("127.0.0.1", broker.port)) as link,
        ):
            work, waits_ms = _work(broker, *case), list[float]()
            begun, outcome = time.monotonic(), pool.submit(work)
            while not waits_ms or not outcome.done():
                asked = time.monotonic()
                link.sendall(_API_VERSIONS)
                link.recv(65536)
                waits_ms.append(1000 * (time.monotonic() - asked))
                time.sleep(0.002)
            peak = re.findall(r"VmHWM:\s*(\d+)", Path(f"/proc/{broker.pid}/status").read_text())[0]
            waits = f"median {sorted(waits_ms)[len(waits_ms) // 2]:.0f}, longest {max(waits_ms):.0f} ms"
            print(
                f"{name}: {time.monotonic() - begun:.2f} s, {int(peak) >> 10} MB, {waits}; {outcome.result()}",
                flush=True,
            )


if __name__ == "__main__":
    main()
