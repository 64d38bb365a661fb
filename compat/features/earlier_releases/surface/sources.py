"""Finds the public names that no parser or table declares: variables, loggers, Python names and modules.

The manual makes a name public. It stays public if the manual no longer has it, so each function also takes the recorded
names.
"""

from __future__ import annotations

import re
from collections.abc import Iterable, Iterator
from pathlib import Path
from typing import Final

from compat.features.earlier_releases.surface.entries import Surface

_PAGES: Final = ("*.md", "docs/**/*.md", "compat/README.md", "clients/node/README.md")
_PROGRAMS: Final = (
    "klamm/**/*.py", "compat/harness/*.py", "tools/**/*.py", "hatch_build.py", "container/*", ".ci/need",
    "clients/go/*.go", "clients/node/*.js", "clients/node/lib/*.js", "clients/jvm/*/src/main/**/*.java",
)  # fmt: skip
"""The files that read or set variables."""


def _texts(root: Path, patterns: Iterable[str]) -> Iterator[str]:
    for path in (path for pattern in patterns for path in root.glob(pattern)):
        if path.is_file() and not path.stem.startswith("test_") and not path.stem.endswith("_test"):
            yield path.read_text("utf-8", errors="replace")


def _found(root: Path, patterns: Iterable[str], expression: str) -> set[str]:
    return {name for text in _texts(root, patterns) for name in re.findall(expression, text)}


def _recorded(recorded: Surface, prefix: str) -> set[str]:
    return {subject.removeprefix(prefix) for subject in recorded if subject.startswith(prefix)}


def python_names(root: Path, recorded: Surface) -> list[str]:
    """Return the names that the API reference has or that an example imports, and the recorded ones."""
    names = _found(root, _PAGES, r"(?m)^::: (klamm[\w.]+)")
    for statement in _found(root, _PAGES, r"\bfrom (klamm[\w.]* import \w+(?:, \w+)*)"):
        module, _, imported = statement.partition(" import ")
        names |= {f"{module}.{name}" for name in imported.split(", ")}
    # A class's members come with the class.
    names |= {name for name in _recorded(recorded, "python ") if re.fullmatch(r"[a-z_.]+\.\w+", name)}
    return sorted(names)


def variables(root: Path, recorded: Surface) -> Surface:
    name = r"\bKLAMM_[A-Z_]*[A-Z]\b"
    public = _found(root, _PAGES, name) | _recorded(recorded, "variable ")
    return {f"variable {each}": set() for each in public & _found(root, _PROGRAMS, name)}


def loggers(root: Path) -> Surface:
    """Return the loggers, whose names users see in JSON logs and set levels for."""
    entries: dict[str, set[str]] = {}
    for path in root.glob("klamm/**/*.py"):
        module = ".".join(path.relative_to(root).with_suffix("").parts)
        for name in re.findall(r'logging\.getLogger\((?:__name__|"(klamm\b.*?)")\)', path.read_text("utf-8")):
            entries[f"logger {name or module}"] = set()
    return entries


def modules(root: Path, recorded: Surface) -> list[str]:
    """Return the modules that a page runs with `python -m`, and the recorded ones."""
    documented = _found(root, _PAGES, r"\bpython3? -m ((?:klamm|compat|tests|tools)(?:\.[a-z_]\w*)*)")
    return sorted(documented | _recorded(recorded, "python -m ") | {"klamm"})
