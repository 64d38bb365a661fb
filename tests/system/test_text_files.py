"""Text files in the encodings of editors."""

from __future__ import annotations

import pytest

from klamm.server.config.sources.properties import decode
from klamm.system.text_files import EncodingError, decode_text

TEXT = "# für Köln\nnum.partitions=3\n"


@pytest.mark.parametrize("encoding", ["utf-8", "utf-8-sig", "utf-16", "utf-16-le", "utf-16-be", "utf-32"])
def test_what_a_file_marks_is_followed(encoding: str) -> None:
    assert decode_text(TEXT.encode(encoding)) == TEXT


@pytest.mark.parametrize("data", [b"", b"a", b"ab", b"\n\n"])
def test_short_files(data: bytes) -> None:
    assert decode_text(data) == data.decode()


def test_an_unmarked_code_page_is_refused_by_line() -> None:
    with pytest.raises(EncodingError, match=r"rules\.toml is not UTF-8 text: byte 0xf6 in line 2; .*UTF-8"):
        decode_text("a\nKöln".encode("cp1252"), "rules.toml")


def test_a_properties_file_is_latin_1_then_as_in_java() -> None:
    assert decode(TEXT.encode("latin-1")) == TEXT
