"""Puts counts and records into words."""

from __future__ import annotations

import json
import re
from typing import TYPE_CHECKING, Final, TypedDict

from klamm.proxy.secrets import redact_data
from klamm.schemas.record_json import as_shown

if TYPE_CHECKING:
    from klamm.schemas.record_json import DecodedRecord

ERROR_LINE: Final = re.compile("error|exception|panic|fatal", re.IGNORECASE)
"""Matches a line of an application's output that is worth showing."""


class RecordJson(TypedDict):
    topic: str
    key: object
    value: object


def as_json(record: DecodedRecord) -> RecordJson:
    return {"topic": record.topic, "key": _plain(record.key), "value": _plain(record.value)}


def _plain(content: object) -> object:
    return as_shown(content) if isinstance(content, bytes) else content


def shown(content: object) -> str:
    """Return the beginning of a key or value as JSON, without secrets."""
    return json.dumps(redact_data(_plain(content)), ensure_ascii=False)[:120]


def record_text(record: RecordJson) -> str:
    if record["key"] is None:
        return f"{record['topic']}: {shown(record['value'])}"
    return f"{record['topic']}: {shown(record['key'])} -> {shown(record['value'])}"
