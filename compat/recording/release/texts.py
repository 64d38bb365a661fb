"""Extracts error and log messages from the constant pools of Kafka's class files."""

from __future__ import annotations

import re
import struct
from collections.abc import Iterator, Mapping, Sequence
from pathlib import Path
from typing import Final, NamedTuple
from zipfile import ZipFile

_UTF8: Final = 1
_STRING: Final = 8
_SIZES: Final[Mapping[int, int]] = {
    3: 4, 4: 4, 5: 8, 6: 8, 7: 2, _STRING: 2, 9: 4, 10: 4, 11: 4, 12: 4, 15: 3, 16: 2, 17: 4, 18: 4, 19: 2, 20: 2,
}  # fmt: skip
"""Tag of a constant -> the bytes after the tag (chapter 4.4 of the JVM's specification)."""
_TWO_SLOTS: Final = (5, 6)
_ARGUMENT: Final = "\x01"
"""Where a value is put into a concatenated string."""

# The texts of generated message classes follow from the schemas; other projects' classes are no part of Kafka.
_LEFT_OUT: Final = re.compile(r"JsonConverter|/shaded/|/common/message/|/common/metadata/|/generated/")
_SENTENCE: Final = re.compile(r"(?:^|[\s\"'(])[A-Za-z][a-z']*(?:[,:.]?\s+\S+){2,}")


class ClassLocation(NamedTuple):
    """The jar and the class that have a text."""

    jar: str
    owner: str


def sentences(jars: Sequence[Path]) -> dict[str, ClassLocation]:
    """Each text that reads like a sentence, and its place (one of them, if there are several)."""
    found: dict[str, ClassLocation] = {}
    for jar in jars:
        jar_name = re.sub(r"-\d[^-]*$", "", jar.stem)
        with ZipFile(jar) as archive:
            for name in archive.namelist():
                if name.endswith(".class") and not _LEFT_OUT.search(name):
                    place = ClassLocation(jar_name, name.removesuffix(".class").rpartition("/")[2].partition("$")[0])
                    for text in _strings(archive.read(name)):
                        if _SENTENCE.search(text):
                            found.setdefault(_plain(text), place)
    return found


def _plain(text: str) -> str:
    return " ".join(text.replace(_ARGUMENT, "{}").split())


def _strings(data: bytes) -> Iterator[str]:
    """The string constants of a class. Raises ValueError for what is none."""
    if data[:4] != b"\xca\xfe\xba\xbe":
        raise ValueError("not a Java class")
    (count,) = struct.unpack_from(">H", data, 8)
    position, index = 10, 1
    texts: dict[int, bytes] = {}
    strings: list[int] = []
    while index < count:
        tag = data[position]
        if tag == _UTF8:
            (size,) = struct.unpack_from(">H", data, position + 1)
            texts[index] = data[position + 3 : position + 3 + size]
            position += 3 + size
        else:
            if tag == _STRING:
                strings.append(struct.unpack_from(">H", data, position + 1)[0])
            position += 1 + _SIZES[tag]
        index += 2 if tag in _TWO_SLOTS else 1
    for at in strings:
        yield texts[at].decode("utf-8", "replace")
