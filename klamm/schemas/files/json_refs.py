"""Finds the files that the `$ref`s of a JSON Schema name. A URL is never fetched."""

from __future__ import annotations

import os
import posixpath
import re
from contextlib import suppress
from typing import TYPE_CHECKING, Final
from urllib.parse import unquote, urlsplit

from klamm.schemas.files.reference import Reference, Source
from klamm.schemas.json_schema.documents import Documents
from klamm.schemas.json_schema.validation import with_foreign_references
from klamm.schemas.json_text import read_json, write_json

if TYPE_CHECKING:
    from klamm.schemas.files.folders import Folders

_WEB: Final = ("http://", "https://")
_ID_KEY: Final = re.compile(r""""\$id"|"id"\s*:\s*"[^"]*[:./]""")
"""Matches `$id`, or draft 4's `id` with an address."""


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
    if not parts.scheme and not address.startswith("/"):
        return folders.file_at(unquote(address), [own_folder]) or folders.file_defining(url, (".json",), _id_in)
    # The host counts as a folder, because some projects write `file://money.json`.
    steps = [step for step in unquote(f"{parts.netloc}/{parts.path}").split("/") if step not in ("", ".", "..")]
    at_ends = (folders.file_at("/".join(steps[start:]), [own_folder]) for start in range(len(steps)))
    named = next((path for path in at_ends if path and not _has_other_url(folders.read(path), url)), None)
    if named is not None and _id_in(folders.read(named)) == [url]:  # no search is needed
        return named
    return folders.file_defining(url, (".json",), _id_in) or named


def _id_in(text: str) -> list[str]:
    """Return a list with the `$id` of a schema, or an empty one."""
    if _ID_KEY.search(text):  # most other JSON is not parsed
        with suppress(ValueError):
            return [Documents(read_json(text), {}).id]
    return []


def _has_other_url(text: str, url: str) -> bool:
    """Return whether a file with the right name says that it is another document on the web."""
    return url.startswith(_WEB) and any(own.startswith(_WEB) and own != url for own in _id_in(text))


def _subject_of(address: str) -> str:
    """Return the address, which is the subject in Confluent's serializers, but without leading `./` and `../`."""
    if urlsplit(address).scheme:
        return address
    return "/".join(step for step in posixpath.normpath(address).split("/") if step not in ("", ".", "..")) or address
