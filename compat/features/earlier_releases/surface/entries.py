"""The entries of the public surface: their text form, and how two sets of them compare. This module has no I/O.

An entry is a subject with a set of items, such as `command start --memory spellings: --me --mem --memory`. A later
version is compatible if it has each subject with at least the same items. For a subject that ends in `requires`, it is
the other way round: a later version may have fewer items, but no new one.
"""

from __future__ import annotations

import shlex
from collections.abc import Mapping, Set
from typing import Final

Surface = Mapping[str, Set[str]]
"""The items of each subject."""

_HEADER: Final = """\
# klamm's public surface: what programs may rely on. entries.py explains the format.
# `python -m compat.features.earlier_releases.surface --record` adds to it. Never remove what a release has.
"""


def parse(text: str) -> Surface:
    """Read a list. A subject may occur twice, as it does after a merge that keeps the lines of both sides."""
    surface: dict[str, Set[str]] = {}
    for line in text.splitlines():
        if line and not line.startswith("#"):
            subject, _, words = line.partition(": ")
            items = set(shlex.split(words) if "'" in words else words.split())
            surface[subject] = _both(subject, surface.get(subject, items), items)
    return surface


def render(surface: Surface) -> str:
    return _HEADER + "".join(f"{_line(subject, surface[subject])}\n" for subject in sorted(surface))


def breaks(recorded: Surface, current: Surface) -> list[str]:
    """Describe each recorded entry that `current` lacks, or has in an incompatible form."""
    found = []
    for subject, items in sorted(recorded.items()):
        if subject not in current:
            found.append(f"{subject} is gone")
        elif _is_requirement(subject) and (new := current[subject] - items):
            found.append(f"{subject} more than before: {_words(new)}")
        elif not _is_requirement(subject) and (lost := items - current[subject]):
            found.append(f"{subject} has lost {_words(lost)}")
    return found


def additions(recorded: Surface, current: Surface) -> list[str]:
    """Return the lines that recording `current` would add or change."""
    both = merged(recorded, current)
    return [_line(subject, items) for subject, items in sorted(both.items()) if recorded.get(subject) != items]


def merged(recorded: Surface, current: Surface) -> Surface:
    """Return the surface that promises all that either of the two does."""
    return {**recorded, **{name: _both(name, recorded.get(name, items), items) for name, items in current.items()}}


def _both(subject: str, one: Set[str], other: Set[str]) -> Set[str]:
    return one & other if _is_requirement(subject) else one | other


def _is_requirement(subject: str) -> bool:
    return subject.endswith(" requires")


def _line(subject: str, items: Set[str]) -> str:
    return f"{subject}: {_words(items)}" if items else subject


def _words(items: Set[str]) -> str:
    """Join the items, and quote only those that need it: `shlex.join` would quote each `List<String>`."""
    is_plain = all(item.split() == [item] and "'" not in item for item in items)
    return " ".join(sorted(items)) if is_plain else " ".join(shlex.quote(item) for item in sorted(items))
