"""Says which steps send a request that an ordinary client sends. Only those steps can yield a serious finding.

Most cases probe the edges of an API, so a step counts as unusual unless it is listed here.
"""

from __future__ import annotations

import re
from collections.abc import Mapping
from typing import Final

SETUP: Final = "while preparing the case"
"""The note of a step that stands for a failed unrecorded request."""

_ALL: Final = ".*"
NOTES: Final[Mapping[str, str]] = {
    "everyday.compacted_topic": "(?!a record without a key).*",
    "api_versions.advertised": _ALL,
    "api_versions.consistent": _ALL,
    "api_versions.too_new": "the newest version that clients send",
    "client_batches.stored_as_kafka_stores_them": r"[^:]*(: read back)?",
    "configs.describe_some": "two keys",
    "fetch.after_delete_records": "from .*",
    "fetch.offsets": "from [0-7]|an empty partition",
    "fetch.session_sees_appends": _ALL,
    "groups.static_members": "join|sync|new id",
    "metadata.auto_creation": "created|may not be created",
    "metadata.by_name": "one|two|unknown|known and unknown",
    "metadata.everything": _ALL,
    "offsets.commit_and_fetch": "simple|leader epoch|null metadata|all, .*",
    "pending_offsets.committed_or_aborted": "commit (True|False), (open|ended), stable True",
    "produce.acks": "after one without answer",
    "produce.several_codecs_read_back": _ALL,
    "produce.success": _ALL,
    "streams_groups.one_member": "join|leave",
    "topics.create": "plain|again|with configs",
    "topics.create_partitions": "three",
    "topics.delete": "one",
}
"""A regular expression for the notes of the ordinary steps, by case. The other `everyday` cases are wholly ordinary."""


def is_ordinary(case: str, note: str) -> bool:
    pattern = NOTES.get(case, _ALL if case.startswith("everyday.") else None)
    return pattern is not None and re.fullmatch(pattern, note) is not None
