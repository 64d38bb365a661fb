"""Compares `parse_properties` with java.util.Properties on all short combinations of the syntax's tokens."""

from __future__ import annotations

import itertools
import re
import subprocess
from pathlib import Path

import pytest

from klamm.system.properties import PropertiesError, escape_for_java, parse_properties

pytestmark = pytest.mark.needs("java", "javac")

TOKENS = ("a", "t=", "=", ":", " ", "\f", "#", "!", "\\", "\\\\", "\n", "\r", "é", "\\u", "\\ud83d\\ude00")
ONLY_A_BACKSLASH = r"(?:\A|[\r\n])[ \f]*\\(?:[\r\n]|\Z)"
"""A known difference, in a line that continues nothing: Java may make it a property without a name."""
Entries = dict[str, str] | None
"""A file's properties, or None if it is refused."""


def combinations(length_max: int) -> list[str]:
    return ["".join(each) for length in range(length_max + 1) for each in itertools.product(TOKENS, repeat=length)]


def read_by_java(texts: list[str]) -> list[Entries]:
    command = ["java", str(Path(__file__).with_name("ReadProperties.java"))]
    output = subprocess.check_output(command, input="".join(f"{text.encode().hex()}\n" for text in texts), text=True)
    return [None if line == "refused" else dict(map(_entry, line.split())) for line in output.splitlines()]


def _entry(word: str) -> tuple[str, str]:
    name, value = word.split("=")
    return bytes.fromhex(name).decode(), bytes.fromhex(value).decode()


def read_by_klamm(text: str) -> Entries:
    try:
        return {_as_printed(each.name): _as_printed(each.value) for each in parse_properties(text)}
    except PropertiesError:
        return None


def _as_printed(text: str) -> str:
    """Replace each lone surrogate with `?`, as Java's encoder does."""
    return text.encode(errors="replace").decode()


def test_klamm_reads_what_java_reads() -> None:
    texts = [f"{start}{text}" for start in ("", "b=") for text in combinations(4)]
    texts = [text for text in texts if not re.search(ONLY_A_BACKSLASH, text)]
    by_java = zip(texts, read_by_java(texts), strict=True)
    assert [(text, entries) for text, entries in by_java if read_by_klamm(text) != entries] == []


def test_java_reads_what_klamm_escapes() -> None:
    values = [*combinations(3), "\t中\U0001f600"]
    assert read_by_java([f"a={escape_for_java(value)}\n" for value in values]) == [{"a": value} for value in values]
