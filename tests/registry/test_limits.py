"""The registry handles large schemas efficiently up to its limits, and rejects schemas beyond them."""

from __future__ import annotations

import json
from collections.abc import Callable
from itertools import permutations, product
from typing import Any

import pytest

from klamm.registry import schema_parser
from klamm.schemas import parsed
from klamm.schemas.json_schema.matching import matches_all
from klamm.schemas.kinds import parse
from tests.counting import bytecodes
from tests.registry.recorded import Registry

P3 = 'syntax = "proto3"; '


def register(registry: Registry, subject: str, kind: str, schema: Any, *referenced: str) -> Any:
    references = [{"name": name, "subject": name, "version": 1} for name in referenced]
    body = {"schemaType": kind, "schema": text_of(schema), "references": references}
    return registry.json("POST", f"/subjects/{subject}/versions", body)


def text_of(schema: Any) -> str:
    return schema if isinstance(schema, str) else json.dumps(schema)


def record(name: str, **fields: Any) -> Any:
    rows = [{"name": field, "type": kind, "default": {}} for field, kind in fields.items()]
    return {"type": "record", "name": name, "fields": rows}


def doubling(numbers: range, _: bool) -> Any:
    schema = record("R0")
    for level in range(1, len(numbers)):
        schema = record(f"R{level}", a=schema, b=f"R{level - 1}")
    return schema


GROWING: dict[str, tuple[str, Callable[[range, bool], Any]]] = {
    "constants": ("JSON", lambda numbers, is_new: {"oneOf": [{"const": i, "x": is_new} for i in numbers]}),
    "objects": (
        "JSON",
        lambda numbers, is_new: {"oneOf": [{"properties": {f"p{i}": False}, "x": is_new} for i in numbers]},
    ),
    "enum": ("JSON", lambda numbers, _: {"enum": [{"a": i} for i in numbers]}),
    "anchors": (
        "JSON",
        lambda numbers, _: {"properties": {f"p{i}": {"$anchor": f"a{i}", "not": {"$ref": "#a0"}} for i in numbers}},
    ),
    "union": ("AVRO", lambda numbers, _: [record(f"R{i}") for i in numbers]),
    "defaults": ("AVRO", doubling),
}


@pytest.mark.parametrize("name", GROWING)
def test_work_grows_with_the_schema(name: str) -> None:
    """The new version has one more part, and the opposite order."""
    kind, make = GROWING[name]

    def cost(count: int) -> int:
        old, new = text_of(make(range(count), False)), text_of(make(range(count, -1, -1), True))
        return bytecodes(
            lambda: parse(kind, new, (), True).problems(parse(kind, old, (), True), ("new", "old"), is_lenient=False)
        )

    cost(2)
    assert cost(80) < 5 * cost(20)


def test_the_matching_is_found_if_there_is_one() -> None:
    for bits in range(0, 1 << 12, 7):
        edges = {pair for place, pair in enumerate(product(range(3), range(4))) if bits >> place & 1}
        exists = any(edges >= set(enumerate(rights)) for rights in permutations(range(4), 3))
        assert matches_all([[1], [], [0, 3]], 4, lambda *pair, edges=edges: pair in edges) == exists, edges


def test_a_comparison_with_too_many_steps_is_refused(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(parsed, "STEPS_MAX", 5000)
    registry, parts = Registry(), [{"minItems": i, "maxItems": i} for i in range(60)]
    register(registry, "a", "JSON", {"oneOf": parts})
    response = register(registry, "a", "JSON", {"oneOf": [{**part, "x": 1} for part in reversed(parts)]})
    assert response["error_code"] == 40901 and "cannot be compared" in response["message"]
    assert "the limit is 5,000 steps" in response["message"]


def test_a_request_is_refused_by_its_size_before_it_is_read() -> None:
    registry, body = Registry(), b"{" * 4_000_000
    response = registry.json("POST", "/subjects/a/versions", body)
    assert response["error_code"] == 42209 and "max.message.bytes" in response["message"]
    registry.partition.batch_bytes_max = 2_000_000
    assert registry.json("POST", "/subjects/a/versions", body)["error_code"] == 400


@pytest.mark.parametrize(
    ("kind", "make", "most", "reason"),
    [
        ("JSON", lambda n: '{"not":' * (n - 1) + "{}" + "}" * (n - 1), 200, "200 levels"),
        ("PROTOBUF", lambda n: "message M {" * n + "}" * n, 100, "100 levels"),
        ("PROTOBUF", lambda n: "option (a) = " + "{a:" * n + "1" + "}" * n + ";", 32, "32 levels"),
        ("PROTOBUF", lambda n: f"package {'p' * (n - 2)}; message M {{}}", 1000, "1000 characters"),
        ("AVRO", lambda n: record("n" * (n - 2) + ".R"), 1000, "1000 characters"),
    ],
)
def test_nesting_and_names(kind: str, make: Callable[[int], Any], most: int, reason: str) -> None:
    registry = Registry()
    assert register(registry, "a", kind, make(most))["id"] == 1
    assert reason in register(registry, "b", kind, make(most + 1))["message"]


def test_references_are_counted_and_parsed_once(monkeypatch: pytest.MonkeyPatch) -> None:
    """Also if none stays in the cache."""
    monkeypatch.setattr(schema_parser, "REFERENCED_MAX", 30)
    monkeypatch.setattr(schema_parser, "_CACHED_MAX", 0)
    registry = Registry()
    for i in range(32):
        earlier = [f"s{k}" for k in (i - 1, i - 2) if k >= 0]
        response = register(registry, f"s{i}", "PROTOBUF", P3 + f"message M{i} {{ M0 m = 1; }}", *earlier)
        assert response.get("id") == (i + 1 if i <= 30 else None)
    assert "up to 30 others" in response["message"]
