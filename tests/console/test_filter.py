"""The record filter language, and the escaping of spreadsheet formulas in CSV exports."""

from __future__ import annotations

import csv
import io
import json

import pytest
from hypothesis import given
from hypothesis import strategies as st

from klamm.console.records.export import csv_cell, writer
from klamm.kproto.records import Record
from klamm.record_tools.deserializers import Decoders, ShownRecord
from klamm.record_tools.filter_compiler import FilterError, parse_filter
from klamm.runtime.steps import run_to_completion
from klamm.schemas.json_text import read_json
from klamm.schemas.lookup import Schemas

VALUE = {"id": 7, "name": "Ann Lee", "tags": ["a", {"b": None}], "total": 12.5, "ok": True}
RECORD = Record(5, 1000, b"Key-1", json.dumps(VALUE).encode(), (("trace", b"AB12"),))
NUMBER = Record(6, 1000, (42).to_bytes(8, "big"), None)


def matches(text: str, record: Record = RECORD) -> bool:
    record_filter = parse_filter(text)
    assert record_filter is not None
    return run_to_completion(ShownRecord("t", 3, record, Decoders(Schemas(None))).evaluate(record_filter.test))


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
    with pytest.raises(FilterError):
        parse_filter(text)


@pytest.mark.parametrize(
    ("kind", "text", "expected"),
    [
        ("json", '{"a":\r\n 12345678901234567.8901}', '{"a":   12345678901234567.8901}'),
        ("internal", '{"a": NaN, "b": [-Infinity]}', '{"a": "NaN", "b": ["-Infinity"]}'),
        ("double", "NaN", '"NaN"'),
        ("long", "42", "42"),
        ("text", "42", '"42"'),
        ("null", "", "null"),
    ],
)
def test_values_in_lines_of_json(kind: str, text: str, expected: str) -> None:
    _, _, formatted = writer("jsonl")
    part = {"kind": kind, "text": text}
    line = formatted([{"offset": 1, "key": part, "value": part, "headers": []}])
    kinds = f'"key_kind": "{kind}", "value_kind": "{kind}"'
    assert line == f'{{"offset": 1, "key": {expected}, "value": {expected}, "headers": [], {kinds}}}\n'
    read_json(line)


@given(st.text())
def test_any_text_is_a_filter_or_refused(text: str) -> None:
    try:
        test = parse_filter(text)
    except FilterError:
        return
    assert test is None or matches(text) in (True, False)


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


def test_the_apostrophe_of_a_cell_can_be_undone() -> None:
    assert len({csv_cell(text) for text in ("=1", "'=1", "''=1")}) == 3


@pytest.mark.parametrize(
    ("text", "is_match"),
    [
        ("value.exact=12345678901234567.89", True),
        ("value.exact=12345678901234567.88", False),
        ("value.exact>12345678901234567.88", True),
        ("value.at>2026-01-01T00:30:00+01:00", True),
        ("value.at=2026-01-01T01:00:00+01:00", True),
        ("value.at<2026-01-01", False),
        ("value.price>9.5", True),
        ("value.id=7.0", True),
    ],
)
def test_numbers_and_times_are_compared_as_such(text: str, is_match: bool) -> None:
    value = b'{"exact": 12345678901234567.89, "at": "2026-01-01T00:00:00.000Z", "price": "10.00", "id": 7}'
    assert matches(text, Record(0, 0, None, value)) is is_match


@pytest.mark.parametrize(
    "index", [".²", "." + "9" * 5000, "[" + "9" * 5000 + "]"], ids=["superscript", "dot", "brackets"]
)
def test_an_invalid_array_index_matches_nothing(index: str) -> None:
    assert not matches(f"value.tags{index}=a")


def test_each_value_of_a_repeated_header_counts():
    record = Record(0, 0, None, b"", (("try", b"1"), ("try", b"2"), ("other", b"3")))
    terms = ["=1", "=2", "=3", "!=2", "!=3", ">1", ">2"]
    assert [term for term in terms if matches(f"headers.try{term}", record)] == ["=1", "=2", "!=3", ">1"]
