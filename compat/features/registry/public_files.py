"""`python -m compat.features.registry.public_files ROOT...` tests all .proto and .avsc files under these import roots.

Each schema is registered with its references, and a value is generated for it. The value is sent to the REST API in its
library's standard JSON and displayed by the console, and both JSON forms are then sent again. The stored bytes must
always equal the library's encoding.
"""

from __future__ import annotations

import base64
import io
import json
import random
import re
import sys
from collections import Counter
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import fastavro
from fastavro.schema import UnknownType
from fastavro.utils import generate_one
from google.protobuf import json_format, message_factory

from compat.features.registry.limits import Broker, started
from klamm.schemas.json_text import read_json
from klamm.schemas.parsed import Referenced
from klamm.schemas.protobuf.kind import parse

_BUILT_IN = ("google/protobuf/", "google/type/")


def _tree(path: Path) -> Any:
    return read_json(path.read_text("utf-8"), allows_comments=True)


class Files:
    def __init__(self, broker: Broker, roots: list[Path]) -> None:
        self._broker, self._ids = broker, dict[Path, int]()
        self.paths = [path for root in roots for path in sorted(root.rglob("*")) if path.suffix in (".proto", ".avsc")]
        self._by_name = {path.relative_to(root).as_posix(): path for root in roots for path in root.rglob("*.proto")}
        for path in self.paths:
            if path.suffix == ".avsc" and isinstance(tree := _tree(path), dict):
                self._by_name[f"{tree.get('namespace')}.{tree.get('name')}"] = path

    def references(self, path: Path) -> dict[str, Path]:
        """Raises KeyError for an import that is missing."""
        text = path.read_text("utf-8")
        if path.suffix == ".proto":
            names = re.findall(r'^import (?:public )?"(.+?)"', text, re.MULTILINE)
            return {name: self._by_name[name] for name in names if not name.startswith(_BUILT_IN)}
        named: dict[str, Any] = {}
        others: dict[str, Path] = {}
        while True:
            try:
                fastavro.parse_schema(_tree(path), dict(named))
                return others
            except UnknownType as missing:
                others[missing.name], named[missing.name] = self._by_name[missing.name], "null"

    def all_references(self, path: Path) -> dict[str, Path]:
        """Each after its own."""
        known: dict[str, Path] = {}
        for name, other in self.references(path).items():
            known |= self.all_references(other) | {name: other}
        return known

    def register(self, path: Path) -> int:
        if path not in self._ids:
            references = self.references(path)
            for other in references.values():
                self.register(other)
            rows = [{"name": name, "subject": str(other), "version": 1} for name, other in references.items()]
            kind = "PROTOBUF" if path.suffix == ".proto" else "AVRO"
            status, stored = self._broker.register(str(path), kind, path.read_text("utf-8"), rows)
            if status != 200:
                raise ValueError(stored["message"][-200:])
            self._ids[path] = stored["id"]
        return self._ids[path]


def _filled(example: Any) -> Any:
    """Without defaults, which Protobuf leaves out."""
    if isinstance(example, dict):
        return {name: _filled(item) for name, item in example.items()}
    if isinstance(example, list):
        return [_filled(item) for item in example] * 2
    return True if example is False else "AP8=" if example == "" else example + 7 if example == 0 else example


def _protobuf_value(broker: Broker, files: Files, path: Path) -> tuple[str, bytes] | None:
    others: list[Referenced] = []
    for name, other in files.all_references(path).items():
        others.append(Referenced(name, parse(other.read_text("utf-8"), [*others], False)))
    descriptor = parse(path.read_text("utf-8"), others, False).messages().get((0,))
    if descriptor is None:
        return None
    topic = f"example{files.register(path)}"
    rows = [{"name": name, "subject": str(other), "version": 1} for name, other in files.references(path).items()]
    broker.register(f"{topic}-value", "PROTOBUF", path.read_text("utf-8"), rows)
    example = json.loads(json.loads(broker.ask(f"/api/topic/schemas?name={topic}")[1])["value"][0]["example"])
    pool = descriptor.file.pool
    message = json_format.ParseDict(
        _filled(example), message_factory.GetMessageClass(descriptor)(), descriptor_pool=pool
    )
    return json_format.MessageToJson(message, descriptor_pool=pool), b"\0" + message.SerializeToString(
        deterministic=True
    )


def _avro_value(files: Files, path: Path) -> tuple[str, bytes]:
    named: dict[str, Any] = {}
    for other in (*files.all_references(path).values(), path):
        schema = fastavro.parse_schema(_tree(other), named, expand=True)
    value, text, data = generate_one(schema), io.StringIO(), io.BytesIO()
    fastavro.schemaless_writer(data, schema, value)
    fastavro.json_writer(text, schema, [value])
    return text.getvalue(), data.getvalue()


def _stages(broker: Broker, files: Files, path: Path) -> Iterator[str]:
    """Each that the file has passed."""

    def check_sent(text: str) -> None:
        status, response = broker.send("t", "protobuf" if path.suffix == ".proto" else "avro", text, schema_id)
        assert status == 200, response
        stored = json.loads(broker.ask("/topics/t/records?from=-1&format=binary")[1])["value"]
        assert base64.b64decode(stored)[5:] == data, "REST has stored other bytes"

    files.all_references(path)
    yield "with all imports"
    schema_id = files.register(path)
    yield "registered"
    value = _protobuf_value(broker, files, path) if path.suffix == ".proto" else _avro_value(files, path)
    if value is None:
        return
    standard, data = value
    yield "filled"
    check_sent(standard)
    yield "sent by REST"
    (row,) = json.loads(broker.ask("/api/records?topic=t&limit=1")[1])["records"]
    row = json.loads(broker.ask(f"/api/record?topic=t&partition=0&offset={row['offset']}")[1])
    assert row["value"].get("schema") == schema_id, row["value"].get("problem")
    yield "shown"
    again = json.loads(
        broker.ask("/api/records/encode", {"topic": "t", "value": {"format": "schema", **row["value"]}})[1]
    )
    assert again.get("value") == row["raw"]["value"], f"the console makes other bytes: {again.get('error')}"
    check_sent(broker.ask("/topics/t/records?from=-1")[1].partition(',"value":')[2].rpartition(',"headers":')[0])
    yield "sent again"


def main(roots: list[str]) -> None:
    random.seed(1)
    # The library knows wrappers by the name of their file, which klamm's pools do not keep.
    wrapper = re.compile(r"google\.protobuf\.\w+(?<!List|Enum)Value")
    vars(json_format)["_IsWrapperMessage"] = lambda descriptor: wrapper.fullmatch(descriptor.full_name)
    counts = Counter[tuple[str, str]]()
    with started() as broker:
        files = Files(broker, [Path(root) for root in roots])
        for path in files.paths:
            counts[path.suffix, stage := "read"] += 1
            try:
                for stage in _stages(broker, files, path):
                    counts[path.suffix, stage] += 1
            except Exception as error:
                print(f"{path}, after {stage!r}: {error!r:.300}", flush=True)
    for (suffix, stage), count in sorted(counts.items(), key=lambda item: item[0][0]):
        print(suffix, stage, count)


if __name__ == "__main__":
    main(sys.argv[1:])
