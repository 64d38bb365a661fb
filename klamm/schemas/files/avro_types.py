"""Finds the files that define the named types which an Avro schema uses."""

from __future__ import annotations

import os
from typing import TYPE_CHECKING

from klamm.schemas.avro.parser import outline_of
from klamm.schemas.avro.schema import AvroError
from klamm.schemas.files.reference import Reference, Source

if TYPE_CHECKING:
    from klamm.schemas.files.folders import Folders


def read_source(path: str, folders: Folders) -> Source:
    """Return a schema with a reference for each file that it needs. Its subject is the type, as with Confluent."""
    text = folders.read(path)
    try:
        used = outline_of(text).undefined
    except AvroError:  # the registry reports that
        return Source(text, [])
    extensions = ".avsc", os.path.splitext(path)[1].lower() or ".avsc"
    references = []
    for spellings in used:
        found = (folders.file_defining(name, extensions, _defined_in) for name in spellings)
        other = next(filter(None, found), None)
        name = spellings[0] if other is None else _defined_in(folders.read(other))[0]
        references.append(Reference(name, name, other))
    return Source(text, list(dict.fromkeys(references)))


def _defined_in(text: str) -> list[str]:
    return outline_of(text).defined
