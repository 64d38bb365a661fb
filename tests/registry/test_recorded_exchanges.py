"""The API returns the same responses and writes the same records as Confluent's registry."""

from __future__ import annotations

import json
import re
from typing import Any

import pytest

from tests.registry.recorded import DATA, Registry, play, rows

NAMES = sorted(path.name.removeprefix("api-").removesuffix(".jsonl.gz") for path in DATA.glob("api-*.gz"))


def chosen_difference(row: dict[str, Any]) -> tuple[int, int] | None:
    """Status and error code where klamm deliberately differs."""
    if "offset=-1" in row["path"]:
        return 422, 422  # instead of an internal error
    if row["path"] == "/schemas/ids/9/schema":
        return 404, 40403  # instead of an internal error
    if row["status"] == 400 and "text" in row:
        return 400, 400  # JSON instead of an HTML page
    return None


@pytest.mark.parametrize("name", NAMES)
def test_exchanges(name: str) -> None:
    registry, count = Registry(), 0
    for row in rows(f"api-{name}"):
        actual, recorded = play(registry, row)
        chosen = chosen_difference(row)
        if chosen is not None:
            body = json.loads(actual[2]) if isinstance(actual[2], str) else actual[2]
            assert (actual[0], body["error_code"]) == chosen, row
            assert actual != recorded, f"{row['path']}: klamm does not differ any more"
        elif name == "associations":  # their ids are random in Confluent's registry
            assert without_guids(actual) == without_guids(recorded), row
        else:
            assert actual == recorded, row
        count += 1
    assert count > 10
    written = [(row["key"], row["value"]) for row in rows(f"topic-{name}") if '"NOOP"' not in row["key"]]
    if name == "associations":
        assert without_guids(registry.records()) == without_guids(written)
    else:
        assert registry.records() == written


def without_guids(value: Any) -> str:
    return re.sub(r"[0-9a-f]{8}-[0-9a-f]{4}-[0-9a-f]{4}-[0-9a-f]{4}-[0-9a-f]{12}", "GUID", repr(sorted_keys(value)))


def sorted_keys(value: Any) -> Any:
    if isinstance(value, dict):
        return {key: sorted_keys(value[key]) for key in sorted(value)}
    return [sorted_keys(item) for item in value] if isinstance(value, list | tuple) else value


@pytest.mark.parametrize("name", ["deletes", "mode", "contexts"])
def test_a_restarted_registry_gives_the_same_responses(name: str) -> None:
    exchanges = list(rows(f"api-{name}"))
    registry = Registry()
    for count, row in enumerate(exchanges):
        if count % 7 == 0:
            registry = Registry(registry.partition)
        actual, recorded = play(registry, row)
        assert actual == recorded, row
