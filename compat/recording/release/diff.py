"""Step 2: write a page with the differences between two releases, first in tables, then in error and log messages."""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from itertools import groupby
from pathlib import Path
from typing import Final

from compat.recording.release import facts, record, texts
from compat.recording.release.corpus import read_table
from compat.recording.release.facts import Facts

_TEXT_SHOWN: Final = 200


def run(version: str, since: str | None = None) -> str:
    """The page for a recorded release. `since`: the older one (default: klamm's, or the one before it)."""
    new = record.corpus_of(version)
    older = since or record.before(version)
    sections = tables(record.of_older(older), new)
    sentences = [texts.sentences(record.jars(release)) for release in (older, version)]
    return f"# Kafka {version} compared with {older}\n" + "".join((*sections, *_texts(*sentences)))


def tables(old: Path, new: Path) -> Iterator[str]:
    """A section for each table of two corpora."""
    for title, file, read in facts.TABLES:
        rows = changes(*(dict(read(read_table(folder, file))) for folder in (old, new)))
        lines = [f"| {' | '.join(map(_cell, row))} |\n" for row in rows]
        head = "| name | before | now |\n| --- | --- | --- |\n" if lines else "No difference.\n"
        yield f"\n## {title}\n\n{head}{''.join(lines)}"


def _cell(text: str) -> str:
    return text.replace("|", "\\|").replace("\n", " ")


def changes(old: Facts, new: Facts) -> Iterator[tuple[str, str, str]]:
    """Name, former and present facts of each difference; the parts of a new name are listed in its row."""
    for path in dict.fromkeys((*new, *old)):
        owner = path[:-1]
        is_part_of_other = (owner in new) is not (owner in old)
        if old.get(path) != new.get(path) and not is_part_of_other:
            yield ".".join(path), _with_parts(path, old, new), _with_parts(path, new, old)


def _with_parts(path: facts.Path, there: Facts, other: Facts) -> str:
    if path not in there:
        return "-"
    parts = [] if path in other else [part[-1] for part in there if part[:-1] == path]
    return f"{there[path]}: {', '.join(parts)}" if parts else there[path]


def _texts(old: Mapping[str, texts.ClassLocation], new: Mapping[str, texts.ClassLocation]) -> Iterator[str]:
    """What only one release says, by jar and class. Long texts are documentation and are cut."""
    for title, there, other in (("New texts", new, old), ("Texts that are gone", old, new)):
        only = sorted((there[text], text) for text in there.keys() - other.keys())
        yield f"\n## {title}\n" if only else f"\n## {title}\n\nNone.\n"
        for jar, rows in groupby(only, key=lambda row: row[0].jar):
            shown = (f"- {place.owner}: `{_cut(text)}`\n" for place, text in rows)
            yield f"\n### {jar}\n\n{''.join(shown)}"


def _cut(text: str) -> str:
    shown = text if len(text) <= _TEXT_SHOWN else f"{text[:_TEXT_SHOWN]}..."
    return shown.replace("`", "'")
