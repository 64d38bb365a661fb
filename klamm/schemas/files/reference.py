"""A reference from one schema file to another, in any format."""

from __future__ import annotations

from typing import Final

from klamm.tuples import NamedTuple

WELL_KNOWN: Final = ("google/protobuf/", "google/type/", "confluent/")
"""The folders of the files that registries have built in. Another registry can have more of them than klamm's."""


class Reference(NamedTuple):
    """What a file calls another schema, the subject for that schema, and its file, or None if it was not found."""

    name: str
    subject: str
    path: str | None


class Source(NamedTuple):
    """The text to register for a file, and its references."""

    text: str
    references: list[Reference]
