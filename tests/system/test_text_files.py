"""Text files in the encodings of editors."""

from __future__ import annotations

from pathlib import Path

import pytest

from klamm.system.text_files import AS_LATIN_1, EncodingError, as_utf8, decode_text, read_text

TEXT = "# für Köln\nnum.partitions=3\n"


@pytest.mark.parametrize("encoding", ["utf-8", "utf-8-sig", "utf-16", "utf-16-le", "utf-16-be", "utf-32"])
def test_what_a_file_marks_is_followed(encoding: str) -> None:
    assert decode_text(TEXT.encode(encoding)) == TEXT


@pytest.mark.parametrize("data", [b"", b"a", b"ab", b"\n\n"])
def test_short_files(data: bytes) -> None:
    assert decode_text(data) == data.decode()


@pytest.mark.parametrize(
    ("data", "cause"),
    [
        ("a\nKöln".encode("cp1252"), "UTF-8 text: byte 0xf6 in line 2"),
        (b"\xef\xbb\xbfa\n\xf6", "UTF-8 text: byte 0xf6 in line 2"),
        ("\ufeff上\n".encode("utf-16-le") + b"a", "UTF-16-LE text: byte 0x61 in line 2"),  # 上 has the byte of LF
    ],
)
def test_an_invalid_byte_is_refused_with_its_line(data: bytes, cause: str) -> None:
    with pytest.raises(EncodingError, match=f"^rules.toml is not {cause}; save it with the encoding UTF-8"):
        decode_text(data, "rules.toml")


def test_latin_1_applies_only_to_the_lines_that_are_not_utf8() -> None:
    assert decode_text(TEXT.encode("latin-1"), errors=AS_LATIN_1) == TEXT
    assert decode_text("# für\n".encode("latin-1") + "a=é中".encode(), errors=AS_LATIN_1) == "# für\na=é中"


def test_the_text_reader_gives_unix_line_ends(tmp_path: Path) -> None:
    (tmp_path / "file").write_bytes("a\r\nb\rc\n\u2028".encode("utf-16"))
    assert read_text(tmp_path / "file") == "a\nb\nc\n\u2028"


@pytest.mark.parametrize("encoding", ["utf-8", "utf-8-sig", "utf-16", "utf-16-be", "utf-32"])
def test_a_stream_may_be_cut_inside_a_character(encoding: str) -> None:
    data = TEXT.encode(encoding)
    assert b"".join(as_utf8(iter([data[:7], data[7:]]))) == TEXT.encode()


def test_a_stream_is_not_read_ahead() -> None:
    chunks = iter(["a\n".encode("utf-16"), b"b\0"])
    assert next(as_utf8(chunks)) == b"a\n"
    assert list(chunks) == [b"b\0"]


def test_an_error_in_a_stream_counts_the_lines_of_all_chunks() -> None:
    with pytest.raises(EncodingError, match="in line 3"):
        list(as_utf8(iter(["\ufeffa\n".encode("utf-16-le"), b"\n\0\0\xdc"])))
