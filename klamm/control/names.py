"""Finds the name that a user may have meant, for error messages and the report.

How alike two names must be depends on what a wrong guess costs. Once a call or test has failed, `similar_name` is
enough for a suggestion. A warning in a test that passes needs `misspelling_of`, and also data under the other name.
Without such data, it needs `is_clear_typo`.
"""

from __future__ import annotations

import re
from collections.abc import Collection, Iterable
from difflib import get_close_matches
from fnmatch import fnmatchcase
from typing import Final

from klamm.system.typos import differ_in_label, differ_in_one_letter, letters_of
from klamm.system.typos import is_clear_typo as is_clear_typo

_SIMILARITY: Final = 0.8
_DEAD_LETTERS: Final = "dlq"
_COMPARED_MAX: Final = 1000
"""The number of names to compare. Comparing more would block the event loop."""


def similar_name(name: str, known: Iterable[str]) -> str | None:
    """Return the known name that is most like `name`, such as "orders" for "order" or "Orders", or None."""
    by_letters = {letters_of(each): each for each in known if each != name}
    if letters_of(name) in by_letters:
        return by_letters[letters_of(name)]
    matches = get_close_matches(letters_of(name), list(by_letters)[:_COMPARED_MAX], 1, _SIMILARITY)
    return by_letters[matches[0]] if matches else None


def are_siblings(one: str, other: str) -> bool:
    """Return whether two names differ on purpose: in a number, as "shard-1" and "shard-2", or by an added word.

    For example, "orders-dlq" is a sibling of "orders", while "order" is probably a typo.
    """
    if re.sub(r"\d+", "0", one) == re.sub(r"\d+", "0", other):
        return True
    words, other_words = (set(re.split("[-_.]", name)) for name in (one, other))
    return words < other_words or other_words < words


def misspelling_of(name: str, known: Collection[str]) -> str | None:
    """Return the known name of which `name` is probably a misspelling, or None. `name` can be a pattern."""
    if name in known or any(fnmatchcase(each, name) for each in known):
        return None
    similar = similar_name(name, known)
    if similar is None or are_siblings(name, similar):
        return None
    # Two different words, as in "stock-reserved" and "stock-released", are two things, however similar they look.
    if not is_clear_typo(name, similar) and not differ_in_one_letter(name, similar):
        return None
    return None if differ_in_label(name, similar) else similar


def are_same_dead_letters(name: str, other: str) -> bool:
    """Return whether two names mean the dead letters of the same topic, as "orders-dlq" and "orders.DLT" do."""
    words, other_words = _words(name), _words(other)
    return _DEAD_LETTERS in words and sorted(words) == sorted(other_words)


def is_for_dead_letters(name: str) -> bool:
    return _DEAD_LETTERS in _words(name)


def is_for_retries(name: str) -> bool:
    """Return whether a name is like "orders-retry" or "orders-retry-1000"."""
    return "retry" in _words(name)[1:]


def _words(name: str) -> list[str]:
    """Split a name at its separators and capitals. All terms for dead letters become one word."""
    spaced = re.sub(r"[-_. ]+|(?<=[a-z])(?=[A-Z])", " ", name).lower()
    return re.sub(r"\b(dlq|dlt|dead ?letters?( queue| topic)?|dead)\b", _DEAD_LETTERS, spaced).split()


def suggestion(name: str, known: Iterable[str]) -> str:
    """Return the end of an error message, such as "; did you mean orders?", or "" if no known name is similar."""
    similar = similar_name(name, known)
    return "" if similar is None else f"; did you mean {similar}?"
