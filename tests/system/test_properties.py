"""The parser of properties files. compat/features/properties/ compares it with Java's."""

from __future__ import annotations

import subprocess
import sys

import pytest
from hypothesis import given
from hypothesis import strategies as st

from klamm.system.properties import (
    PropertiesError,
    Property,
    escape_value,
    parse_properties,
    unescape_value,
)


def test_a_server_properties_file() -> None:
    text = (
        "# a comment\n"
        "! another \\\n"
        "process.roles=broker,controller\n"
        "  node.id : 1\r\n"
        "\n"
        "listeners = PLAINTEXT://:9092,\\\n"
        "            CONTROLLER://:9093\r"
        "empty\n"
        "path\\:with\\ odd=C:\\\\kafka \\t\\u00e9\n"
        "last=x\\"
    )
    assert parse_properties(text) == [
        Property("process.roles", "broker,controller", 3),
        Property("node.id", "1", 4),
        Property("listeners", "PLAINTEXT://:9092,CONTROLLER://:9093", 6),
        Property("empty", "", 8),
        Property("path:with odd", "C:\\kafka \t\u00e9", 9),
        Property("last", "x", 10),
    ]


def test_a_plain_file_needs_no_library() -> None:
    text = "#\n#Fri Nov 21 05:21:00 UTC 2025\n\nlog.dirs = C:\\\\data \nnode.id=1\n"
    assert parse_properties(text) == [Property("log.dirs", "C:\\data ", 4), Property("node.id", "1", 5)]
    program = f"import sys, klamm.system.properties as p; p.parse_properties({text!r}); print(*sys.modules)"
    assert b"javaproperties" not in subprocess.check_output([sys.executable, "-c", program])


@given(st.text())
def test_any_text_is_read_or_refused(text: str) -> None:
    try:
        parse_properties(text)
    except PropertiesError as error:
        assert error.line >= 1


def test_a_bad_escape_is_refused_with_its_line() -> None:
    with pytest.raises(PropertiesError, match="line 2"):
        parse_properties("a=1\nb=\\u12x4")


def test_duplicates_are_kept() -> None:
    assert parse_properties("a=1\na=2") == [Property("a", "1", 1), Property("a", "2", 2)]


def test_unescape_value() -> None:
    assert unescape_value("  a\\tb\\\\ c ") == "a\tb\\ c "
    assert unescape_value("a \\\nb\\\\\nc\\") == "a \nb\\\nc"
    with pytest.raises(PropertiesError):
        unescape_value("C:\\users")


@pytest.mark.parametrize(
    "value", ["", "plain", " blank in front", "C:\\temp\\new", "two\nlines\r\n", "\ttab", "\f", "é = : # !"]
)
def test_an_escaped_value_is_read_back(value: str) -> None:
    assert unescape_value(escape_value(value)) == value
    assert parse_properties(f"name={escape_value(value)}")[0].value == value
