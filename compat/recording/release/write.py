"""Step 3: write a recorded release into the source tree, and list the remaining manual work.

Nothing changes if the tree is already at that release.
"""

from __future__ import annotations

import ast
import subprocess
from collections.abc import Iterator, Sequence
from pathlib import Path
from typing import Final

from compat.harness.kafka_jars import ROOT
from compat.recording.release import corpus, messages, record, settings, tables
from compat.recording.release.corpus import ReleaseError, read_table
from compat.recording.release.source import Source, tidy

_WRITTEN: Final = ("klamm/kproto", "klamm/metadata/features.py", "klamm/server/config/tables", "tests/data")


def run(version: str) -> list[str]:
    """Write the release into this checkout; gives what is left to do by hand. Raises ReleaseError."""
    folder = record.corpus_of(version)
    if changed := uncommitted(ROOT):
        raise ReleaseError(f"commit or stash your changes first; write would mix with them: {', '.join(changed[:5])}")
    present = corpus.version_of(corpus.TESTS_DATA)
    left = write(ROOT, folder)
    if present != version:
        left.append(f"replace {present} where texts name it: git grep -nF {present}")
    return left


def write(root: Path, folder: Path) -> list[str]:
    """Write the corpus in `folder` and its facts into a tree; gives what is left to do by hand."""
    left: list[str] = []
    files: list[Path] = []
    for result in _write(root, folder):
        if isinstance(result, Path):
            files.append(result)
        else:
            left.append(result)
    if files:
        tidy(files)
    data = root / "tests" / "data"
    for name in corpus.names(data) - corpus.names(folder):
        (data / name).unlink()
    for name in sorted(corpus.names(folder)):
        corpus.store(data, name, corpus.contents(folder / name), like=data)
    return [*left, *_undescribed(files)]


def uncommitted(root: Path) -> list[str]:
    """The files that `run` may write and that have changes which git does not have. Raises ReleaseError."""
    done = subprocess.run(
        ["git", "-C", str(root), "status", "--porcelain", "--", *_WRITTEN], capture_output=True, text=True, check=False
    )
    if done.returncode != 0:
        raise ReleaseError(f"write needs a git checkout of klamm, to show what it changes: {done.stderr.strip()}")
    return [line[3:] for line in done.stdout.splitlines()]


def _write(root: Path, folder: Path) -> Iterator[Path | str]:
    schemas = read_table(folder, "schemas.json.gz")["messages"]
    yield from messages.write(root, schemas)
    yield from tables.write_apis(root, read_table(folder, "apikeys.json.gz")["apis"])
    yield from tables.write_errors(root, read_table(folder, "errors.json"))
    yield from tables.write_levels(root, read_table(folder, "features.json"))
    yield from settings.write(root, read_table(folder, "configs.json"))
    yield from tables.write_version(root, corpus.version_of(folder))


def _undescribed(files: Sequence[Path]) -> Iterator[str]:
    """New messages are classes without a docstring."""
    for path in files:
        classes = [node for node in Source(path).tree.body if isinstance(node, ast.ClassDef)]
        names = [
            node.name
            for node in classes
            if [*map(ast.unparse, node.bases)] == ["Message"] and not ast.get_docstring(node)
        ]
        if names:
            yield f"describe {' and '.join(names)} in {path.name}"
