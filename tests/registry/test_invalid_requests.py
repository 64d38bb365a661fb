"""Fuzzes recorded requests: no mutation may cause an internal error."""

from __future__ import annotations

import json
import random
from typing import Any

import pytest

from klamm.http.message import Request
from tests.registry.recorded import Registry, rows

JUNK = (None, 0, -1, 1.5, 2**70, True, "", "x", "\ud800", "\0", "latest", [], {}, [None], {"a": 1}, {"type": None})
FILES = ("errors", "references", "walk", "canonical", "contracts", "config", "mode", "associations")


def changed(tree: Any, chance: random.Random, share: float) -> Any:
    if chance.random() < share:
        return chance.choice(JUNK)
    if isinstance(tree, dict):
        return {name: changed(value, chance, share) for name, value in tree.items() if chance.random() > 0.05}
    if isinstance(tree, list):
        return [changed(value, chance, share) for value in tree]
    if isinstance(tree, str) and tree[:1] in "{[" and tree:
        try:
            return json.dumps(changed(json.loads(tree), chance, share))
        except ValueError:
            pass
    if isinstance(tree, str) and tree and chance.random() < 0.1:
        place = chance.randrange(len(tree))
        return tree[:place] + chance.choice('{};"0é') + tree[place + chance.randrange(3) :]
    return tree


@pytest.mark.parametrize("seed", range(4))
def test_no_internal_error(seed: int) -> None:
    chance = random.Random(seed)
    exchanges = [row for name in FILES for row in rows(f"api-{name}") if "raw" not in row]
    registry = Registry()
    for _ in range(1500):
        row = chance.choice(exchanges)
        body = changed(row["body"], chance, chance.choice((0.02, 0.1, 0.3))) if "body" in row else None
        response = registry.request(row["method"], row["path"], None if body is None else json.dumps(body).encode())
        assert response.status < 500, (row["method"], row["path"], body, response)
    assert Registry(registry.partition).json("GET", "/subjects") == registry.json("GET", "/subjects")


def test_a_version_with_too_many_digits_is_invalid() -> None:
    assert Registry().json("GET", f"/subjects/a/versions/{'1' * 5000}")["error_code"] == 42202


@pytest.mark.parametrize(
    ("method", "path", "changes"),
    [
        ("GET", "/subjects", False),
        ("POST", "/subjects/a", False),
        ("POST", "/contexts/.east/subjects/a/", False),
        ("POST", "/compatibility/subjects/a/versions", False),
        ("POST", "/compatibility/subjects/a/versions/latest", False),
        ("POST", "/subjects/a/versions", True),
        ("DELETE", "/subjects/a", True),
        ("PUT", "/config", True),
        ("POST", "/nothing", True),
        ("POST", "/subjects//versions", True),
    ],
)
def test_lookups_and_compatibility_tests_change_nothing(method: str, path: str, changes: bool) -> None:
    assert Registry().api.changes(Request(method, path)) == changes


def test_a_wrong_method_gets_the_allowed_ones() -> None:
    response = Registry().request("PUT", "/subjects/a/versions")
    assert (response.status, list(response.headers)) == (405, [("Allow", "GET,HEAD,OPTIONS,POST")])


def test_the_latest_version_is_never_a_deleted_one() -> None:
    registry = Registry()
    for text in ('"int"', '"long"'):
        registry.request("POST", "/subjects/a/versions", {"schema": text})
    registry.request("DELETE", "/subjects/a/versions/2")
    assert registry.json("GET", "/subjects/a/versions/latest?deleted=true")["version"] == 1
    assert registry.json("GET", "/subjects/a/versions/2?deleted=true")["deleted"] is True


def test_the_strict_names_of_avro_can_be_turned_off() -> None:
    registry, body = Registry(), {"schema": '{"type": "fixed", "name": "my-co.F", "size": 1}'}
    assert "Illegal character in: my-co" in registry.json("POST", "/subjects/a/versions", body)["message"]
    assert registry.json("PUT", "/config/a", {"validateNewSchemas": False}) == {"validateNewSchemas": False}
    assert registry.json("POST", "/subjects/a/versions", body)["id"] == 1
