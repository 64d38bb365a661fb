"""The request fields that real client libraries fill. `client_traffic.py` records them in `client_fields.json`.

A field is *filled* if its value is not the schema's default. Its name is a path, such as `Fetch.topics.topic_id`. Null
and empty values count separately, as in `JoinGroup.reason=empty`, because servers often mishandle just those.
"""

from __future__ import annotations

import json
from collections.abc import Iterator
from functools import cache
from pathlib import Path
from typing import Any, Final

from compat.kit.guard.rules import api_of, as_list
from klamm.kproto.schema import Struct

PATH: Final = Path(__file__).with_name("client_fields.json")
SUBSCRIPTION_V3: Final = "JoinGroup.protocols.metadata=v3"
"""A subscription in the current format. The schema has only bytes here, but many servers parse them."""


@cache
def recorded_fields() -> dict[str, dict[str, list[int]]]:
    """Return the API versions in which each client filled each field, as {field: {client: versions}}."""
    fields: dict[str, dict[str, list[int]]] = json.loads(PATH.read_text(encoding="utf-8"))
    return fields


def filled_fields(request: Any, version: int) -> set[str]:
    """Return the names of the fields that a request fills."""
    fields = set(_filled(request, version, api_of(request)))
    if api_of(request) == "JoinGroup" and any(row.metadata[:2] == b"\0\3" for row in request.protocols):
        fields.add(SUBSCRIPTION_V3)
    return fields


def _filled(struct: Struct, version: int, parent: str) -> Iterator[str]:
    for field in struct.__schema__.fields:
        value = getattr(struct, field.name)
        path = f"{parent}.{field.name}"
        is_sent = field.exists_in(version) or field.tagged_in(version)
        if not is_sent or value == field.new_default():
            continue
        if value is None:
            yield f"{path}=null"
        elif value in ("", b"", []):
            yield f"{path}=empty"
        elif field.struct is None:
            yield path
        else:
            for item in as_list(value):
                yield from _filled(item, version, path)
