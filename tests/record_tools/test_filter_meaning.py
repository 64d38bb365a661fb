"""A filter means what it appears to say, or is refused, or gives a warning."""

import json
import textwrap
from pathlib import Path

import pytest

from klamm.client.reading import Consumed
from klamm.kproto.records import Record
from klamm.record_tools import filter_syntax
from tests.record_tools.filter_judge import faults, selected


def search(text, value, key=None, headers=()):
    """Return whether the record matches, or None if the filter is refused, and what klamm has said."""
    data = value.encode() if isinstance(value, str) else value
    found, said = selected(text, [Consumed(("t", 0), Record(0, 0, key, data, headers), False)])
    return (None if found is None else bool(found)), said


@pytest.mark.parametrize("seeds", [range(3), pytest.param(range(3, 60), marks=pytest.mark.soak("more filters"))])
def test_generated_filters_select_what_they_mean(seeds):
    assert [fault for seed in seeds for fault in faults(seed, 400)] == []


@pytest.mark.parametrize(
    "text", ["O'Brien", "(retry)", "(connection reset)", "http://host/a", "12:30", "<order>", "value:<order", "f(x)"]
)
def test_free_text_finds_itself_without_a_warning(text):
    assert search(text, f"a {text} b") == (True, "")
    assert search(text, "other") == (False, "")


@pytest.mark.parametrize("text", ["status=failed", "not found", "and", "and then", "'90s", "a > b", "key.serializer"])
def test_text_that_looks_like_syntax_is_found_with_a_warning_unless_quoted(text):
    is_found, said = search(text, f"a {text} b")
    assert is_found and "as plain text" in said
    assert search(f'"{text}"', f"a {text} b") == (True, "")


@pytest.mark.parametrize(
    ("text", "warns"),
    [
        ("value:2020-01-01 10:00", False),
        ("value:<34>1", False),
        ("key>2020_01_15", False),
        ("value:(connection reset)", True),
        ("(rock and roll)", True),
        ("tried and not found", True),
    ],
)
def test_an_honest_search_is_not_refused(text, warns):
    value = "<34>1 2020-01-01 10:00 (connection reset) (rock and roll) tried and not found"
    is_found, said = search(text, value, b"2020_02_01")
    assert (is_found, "as plain text" in said) == (True, warns)


def test_a_parenthesis_without_a_partner_gets_a_warning():
    assert "Parentheses do not group" in search("(NOT value.a<1 AND value.name:(re)", '{"a": 2, "name": "(re"}')[1]


def test_a_long_filter_has_few_warnings():
    assert search(" ".join(f"a={number}" for number in range(100)), "")[1].count("\n") == 10


@pytest.mark.parametrize(
    ("text", "advice"),
    [
        ("value.a>1,000", "1000"),
        ("(a or b) c", "A C or B C"),
        ("-(a b)", "-A or -B"),
        ("value.a => 5", ">="),
        ("value.a like ann", "contains"),
        ("timestamp=2026-12-24", "a range"),
        ("timestamp>2026-13-45", "2026-12-24"),
        ("value.a=1 and", "each side"),
        ("key=a and not b", "minus"),
        ("value.a:>5", ">="),
        ("value.a>1_000", "1000"),
        ("value.a=(1 or 2)", "A C or B C"),
        ("value.a >", "needs a value"),
        ("value.tags[]=a", "value.items[0]"),
        ("headers=a", "headers.trace=ab"),
        ('"a\\nb"', "backslash"),
        ("value.at>2020-01-01 10:00", 'value.at>"2020-01-01 10:00"'),
        ("value" + ".a" * 101 + "=1", "100 levels"),
    ],
)
def test_a_refusal_shows_the_right_form(text, advice):
    is_found, said = search(text, "{}")
    assert is_found is None and advice in said


@pytest.mark.parametrize(
    "text",
    ["value.empty= value.id=7", "value.empty= or a", "headers.trace: -value.id=8", "value.url=/?a=1&key=2",
     'key="null"', 'value.id="7"', 'offset="0"', "value.op=>", "value.name='O'Brien'", "value.a.b=1"],
)  # fmt: skip
def test_unusual_comparisons(text):
    value = {"empty": "", "id": 7, "url": "/?a=1&key=2", "op": ">", "name": "O'Brien", "a": {}, "a.b": 1}
    assert search(text, json.dumps(value), b"null", (("trace", b""),)) == (True, "")


def test_a_number_is_not_ordered_against_a_text():
    is_found, said = search("value.at<2020-01-01", '{"at": 1700000000000}')
    assert is_found is False and "is a number" in said


def test_a_word_matches_the_raw_or_the_decoded_text():
    escaped = json.dumps("Müller").encode()
    large = json.dumps(["x" * 60_000, "Müller"])
    for value in escaped, large, b"\1" + "A. Müller".encode(), b"\xff" + "A. Müller".encode():
        assert search("müller", value) == (True, "")
    assert search("müller", None, key=escaped)[0] and search("müller", None, headers=(("by", escaped),))[0]
    assert search("u00fc", escaped)[0] and search("16909060", b"\1\2\3\4")[0]
    assert not search("müller", escaped[1:])[0] and not search("müller", json.dumps("M\\u00fcller"))[0]


def test_the_reference_has_the_same_grammar_as_the_code():
    grammar = textwrap.dedent(filter_syntax.__doc__.split("\n\n")[1])
    assert grammar in (Path(__file__).parents[2] / "docs/reference/console.md").read_text("utf-8")


@pytest.mark.parametrize(
    ("wanted", "stored", "is_equal"),
    [
        ("2020-01-01 10:00", "2020-01-01T10:00:00Z", True),
        ("2020-01-01 11:00:00+01:00", "2020-01-01 10:00", True),
        ("2020-01-01 10:00", "2020-01-01T10:00:01Z", False),
        ("2020-01-01 late", "2020-01-01 late", True),
        ("2020-01-01", "2020-01-01T00:00:00Z", False),
        ("2020-01-01T10:00", "2020-01-01T10:00:00Z", False),
    ],
)
def test_a_quoted_time_is_a_time_only_if_it_has_a_space(wanted, stored, is_equal):
    record = json.dumps({"at": stored}), stored.encode(), (("at", stored.encode()),)
    for field in ("value.at", "key", "headers.at"):
        assert search(f'{field}="{wanted}"', *record) == (is_equal, "")
        assert search(f"{field}!='{wanted}'", *record) == (not is_equal, "")
