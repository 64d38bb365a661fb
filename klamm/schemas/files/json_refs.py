"""Finds the files that the `$ref`s of a JSON Schema name. A URL is never fetched."""

from __future__ import annotations

import os
import posixpath
from typing import TYPE_CHECKING
from urllib.parse import unquote, urlsplit

from klamm.schemas.files.reference import Reference, Source
from klamm.schemas.json_schema.node import Documents
from klamm.schemas.json_schema.validation import with_foreign_references
from klamm.schemas.json_text import read_json, write_json

if TYPE_CHECKING:
    from klamm.schemas.files.folders import Folders


def read_source(path: str, folders: Folders) -> Source:
    """Return a schema with a reference for each other document that it names.

    A registry does not know a file's name, so a `$ref` that names its own file is shortened to its fragment.
    """
    text = folders.read(path)
    try:
        documents = Documents(read_json(text, is_exact=True), {})
        holders = list(with_foreign_references(documents))
    except ValueError:  # the registry reports that
        return Source(text, [])
    references, own_addresses = [], set()
    for address in sorted({holder["$ref"].partition("#")[0] for holder in holders}):
        other = _file_of(address, documents.url_of(address), os.path.dirname(path), folders)
        if other is not None and os.path.samefile(other, path):
            own_addresses.add(address)
        else:
            references.append(Reference(address, _subject_of(address), other))
    for holder in holders:
        address, _, fragment = holder["$ref"].partition("#")
        if address in own_addresses:
            holder["$ref"] = f"#{fragment}"
    return Source(write_json(documents.root) if own_addresses else text, references)


def _file_of(address: str, url: str, own_folder: str, folders: Folders) -> str | None:
    """Find a document by its relative path, else by its `$id`, which is `url`, else by the end of its path.

    For example, `https://example.com/v1/money.json` can be `v1/money.json` or `money.json`.
    """
    parts = urlsplit(address)
    is_relative = not parts.scheme and not address.startswith("/")
    if is_relative and (path := folders.file_at(unquote(address), [own_folder])):
        return path
    if path := folders.file_defining(url, (".json",), _id_in):
        return path
    # The host counts as a folder, because some projects write `file://money.json`.
    steps = [step for step in unquote(f"{parts.netloc}/{parts.path}").split("/") if step not in ("", ".", "..")]
    for start in range(0 if is_relative else len(steps)):
        path = folders.file_at("/".join(steps[start:]), [own_folder])
        if path is not None and not _has_other_url(folders.read(path), url):
            return path
    return None


def _id_in(text: str) -> list[str]:
    return [Documents(read_json(text), {}).id]


def _has_other_url(text: str, url: str) -> bool:
    """Return whether a file with the right name says that it is another document on the web."""
    try:
        (own,) = _id_in(text)
    except ValueError:
        return False
    return own.startswith(("http://", "https://")) and url.startswith(("http://", "https://")) and own != url


def _subject_of(address: str) -> str:
    """Return the address, which is the subject in Confluent's serializers, but without leading `./` and `../`."""
    if urlsplit(address).scheme:
        return address
    return "/".join(step for step in posixpath.normpath(address).split("/") if step not in ("", ".", "..")) or address
