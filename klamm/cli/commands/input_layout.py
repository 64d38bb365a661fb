"""Recognizes input for `klamm produce` that is not one value for each line. This module has no I/O."""

from __future__ import annotations

import re
from collections.abc import Iterator, Sequence
from typing import Final

from klamm.cli.commands.json_documents import is_unfinished, split_documents
from klamm.findings import Finding, Kind
from klamm.schemas.exact_json import is_json
from klamm.schemas.exported_records import CSV_HEADER, is_from_rpk, read_record_line
from klamm.schemas.record_json import KNOWN_FIELDS
from klamm.tuples import NamedTuple

_DUMP_START: Final = re.compile(rb'[\s\[]*\{\s*"topic":\s*"[^"]+",\s*"partition":\s*\d+,\s*"offset":\s*\d+,')
_RPK_START: Final = re.compile(rb'[\s\[]*\{\s*"topic":\s*"[^"]+",\s*"(?:key|value)":\s*"')
_RPK_END: Final = ["timestamp", "partition", "offset"]
_FIRST_FIELD: Final = b'{"topic":'
_HEAD_BYTES_MAX: Final = 4 << 20
"""A dump with a longer first record is not recognized, but refused by `judge_layout`."""
_DUMP_FIELDS: Final = frozenset(("timestamp", "key", "value", "headers"))
"""What every line of klamm's dumps and exports has after `_DUMP_START`."""
_KCAT_FIELDS: Final = frozenset(("ts", "broker", "key", "payload"))
_ARRAY_OF_OBJECTS: Final = re.compile(rb"\s*\[\s*\{")


class Layout(NamedTuple):
    """How to read the input, as the options --json and --documents say."""

    has_records: bool
    has_documents: bool


def read_head(chunks: Iterator[bytes]) -> list[bytes]:
    """Take the chunks that show the layout: the first line, and the whole first document of what may be a dump."""
    head, size_bytes, has_line = [], 0, False
    for chunk in chunks:
        head.append(chunk)
        size_bytes += len(chunk)
        has_line = has_line or b"\n" in chunk
        if size_bytes >= _HEAD_BYTES_MAX or (has_line and not _is_unfinished_dump(b"".join(head))):
            break
    return head


def _is_unfinished_dump(head: bytes) -> bool:
    document = head.lstrip(b"[ \t\r\n")
    start = b"".join(document[:100].split())[: len(_FIRST_FIELD)]
    # A lone brace may be a test's broken JSON, which must not wait for the next line.
    return len(start) > 1 and _FIRST_FIELD.startswith(start) and is_unfinished(document.rpartition(b"\n")[0] or b"{")


def recognize(head: bytes, given: Layout) -> Layout:
    """Return the layout that the input's first bytes show. It only adds to the `given` one."""
    lines = head.split(b"\n")
    first_lines = [line for line in lines if line.strip()][:2]
    is_array = head.lstrip().startswith(b"[")
    spans_lines = _begins_document(first_lines)
    has_records = given.has_records
    if not has_records and (_DUMP_START.match(head) or _RPK_START.match(head)):
        has_records = _is_record(lines if is_array or spans_lines else first_lines[:1])
    if has_records:
        return Layout(True, given.has_documents or spans_lines or bool(_ARRAY_OF_OBJECTS.match(head)))
    # An indented array may be one value, or a value for each element.
    return Layout(False, given.has_documents or (spans_lines and not is_array))


def judge_layout(first_lines: Sequence[bytes], used: Layout) -> Finding | None:
    """Return evidence that the first two lines that are not blank have another layout than the one in use."""
    if not first_lines:
        return None
    if not used.has_documents and _begins_document(first_lines):
        text = "the first lines are one JSON document. With --documents, it is one record, or an array's elements are"
    elif not used.has_records and recognize(first_lines[0], used).has_records:
        text = f"the {'documents' if used.has_documents else 'lines'} are whole records, and not values: pass --json"
    elif first_lines[0].startswith(CSV_HEADER.encode()):
        text = "the input is an export in CSV, which cannot be read back: export JSON Lines"
    else:
        return None
    return Finding(Kind.INPUT_FORMAT, text)


def _is_record(lines: list[bytes]) -> bool:
    """Return whether the first document is a line of a dump. An application's dead letter can begin like one."""
    try:
        row = read_record_line(next(split_documents([b"\n".join(lines)]))[0], is_strict=False)
    except ValueError:
        return False
    fields = list(row)
    if fields[1] != "partition":  # it begins like a dump of rpk
        return fields[-3:] == _RPK_END and is_from_rpk(row)
    if _KCAT_FIELDS.issubset(row):
        return True
    is_exported = "value_kind" in row or row.get("encoding") == "base64"
    return _DUMP_FIELDS.issubset(row) and (is_exported or KNOWN_FIELDS.issuperset(row))


def _begins_document(lines: Sequence[bytes]) -> bool:
    """Return whether the second line continues JSON that the first leaves open. A test may send broken JSON too."""
    both = b"\n".join(lines)
    return (
        len(lines) == 2 and is_unfinished(lines[0]) and (is_unfinished(both) or is_json(both.decode(errors="replace")))
    )
