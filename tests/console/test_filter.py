"""The filter language, and texts that must not become formulas."""

from __future__ import annotations

import csv
import io
import json

import pytest
from hypothesis import given
from hypothesis import strategies as st

from klamm.console.errors import ConsoleError
from klamm.console.export import csv_cell, writer
from klamm.console.record_filter import Candidate, parse_filter
from klamm.console.schemas import Schemas
from klamm.kproto.records import Record
from klamm.runtime.runtime import Runtime
from klamm.schemas.json_text import read_json
from tests.clock import FakeClock

VALUE = {"id": 7, "name": "Ann Lee", "tags": ["a", {"b": None}], "total": 12.5, "ok": True}
RECORD = Record(5, 1000, b"Key-1", json.dumps(VALUE).encode(), (("trace", b"AB12"),))
NUMBER = Record(6, 1000, (42).to_bytes(8, "big"), None)


def matches(text: str, record: Record = RECORD) -> bool:
    test = parse_filter(text)
    assert test is not None
    return test(Candidate("t", 3, record, Schemas(None, Runtime(FakeClock()))))


@pytest.mark.parametrize(
    "text",
    [
        "ann",
        "KEY-1",
        "ab12",
        "trace",
        '"ann lee"',
        "key:key",
        "value:lee",
        "header:ab1",
        "headers.trace:ab",
        "headers.trace=AB12",
        "value.id=7",
        "value.name:lee",
        'value.name="Ann Lee"',
        "value.tags[0]=a",
        "value.tags[1].b=null",
        "value.ok=true",
        "value.total>12",
        "value.total<=12.5",
        "value.id!=8",
        "value.none!=8",
        "partition=3",
        "offset>=5",
        "-other",
        "other or ann",
        "ann value.id=7 -partition:4",
    ],
)
def test_matching(text: str) -> None:
    assert matches(text)


@pytest.mark.parametrize(
    "text", ["other", "-ann", "key:ann", "headers.x:ab", "value.id=8", "value.none=7", "value.name>1", "ann -lee"]
)
def test_not_matching(text: str) -> None:
    assert not matches(text)


def test_numbers_and_null() -> None:
    assert matches("key=42", NUMBER) and matches("key:42", NUMBER) and matches("value=null", NUMBER)
    assert not matches("value=null") and not matches("4200", NUMBER)


@pytest.mark.parametrize("text", ['"open', "or", "a or", "or a", "offset>x", "partition.a=1", "a - "])
def test_invalid_filters_name_the_place(text: str) -> None:
    with pytest.raises(ConsoleError) as refused:
        parse_filter(text)
    assert refused.value.status == 400


@pytest.mark.parametrize(
    ("kind", "text", "expected"),
    [
        ("json", '{"a":\r\n 12345678901234567.8901}', '{"a":   12345678901234567.8901}'),
        ("avro", '{"a": NaN, "b": [-Infinity]}', '{"a": "NaN", "b": ["-Infinity"]}'),
        ("json", "{not JSON", '"{not JSON"'),
        ("long", "42", "42"),
        ("text", "42", '"42"'),
        ("null", "", "null"),
    ],
)
def test_values_in_lines_of_json(kind: str, text: str, expected: str) -> None:
    _, _, formatted = writer("jsonl")
    part = {"kind": kind, "text": text}
    line = formatted([{"offset": 1, "key": part, "value": part, "headers": []}])
    assert line == f'{{"offset": 1, "key": {expected}, "value": {expected}, "headers": []}}\n'
    read_json(line)


@given(st.text())
def test_any_text_is_a_filter_or_refused(text: str) -> None:
    try:
        test = parse_filter(text)
    except ConsoleError:
        return
    assert test is None or test(Candidate("t", 0, RECORD, Schemas(None, Runtime(FakeClock())))) in (True, False)


@given(st.text(min_size=1).filter(str.strip))
def test_a_quoted_text_finds_itself(text: str) -> None:
    quoted = '"' + text.replace("\\", "\\\\").replace('"', '\\"') + '"'
    assert matches(quoted, Record(0, 0, None, f"x{text}y".encode("utf-8", "replace"))) or not text.isprintable()


@given(st.text(st.characters(exclude_categories=["Cs"])))
def test_a_cell_is_text_for_a_spreadsheet(text: str) -> None:
    line = csv_cell(text)
    assert line[0] == line[-1] == '"'
    ((found,),) = csv.reader(io.StringIO(line, newline=""))
    assert found in (text, f"'{text}")
    is_number = found.lstrip("+-").replace(".", "", 1).isdecimal()
    assert is_number or not found.lstrip().startswith(("=", "+", "-", "@"))
