"""Tells how alike a filter's name or value is to one that a record has."""

from __future__ import annotations

import re
from typing import Final

from klamm.system.typos import differ_in_one_letter, is_clear_typo, letters_of

_LENGTH_MIN: Final = 4
"""Shorter names often differ in one letter on purpose, as `id` and `uid`."""
_LONG_WORD: Final = 6
"""A letter more or less often makes another word of a shorter one: `spent` and `sent`."""
_NUMBER: Final = re.compile(r"^-\d+|\d+")


def is_typo(wanted: str, name: str) -> bool:
    """Return whether two names differ only in their style, as `orderRef` and `order_ref`, or by a clear typo."""
    if letters_of(wanted) == letters_of(name):
        return _NUMBER.findall(wanted) == _NUMBER.findall(name)  # "1.5" is not "15"
    return _may_be_mistyped(wanted, name) and is_clear_typo(wanted, name)


def is_same_word(wanted: str, name: str) -> bool:
    """Return whether a typo can hardly be another word: it only restyles or swaps letters, or the word is long."""
    letters = letters_of(wanted), letters_of(name)
    return is_typo(wanted, name) and (sorted(letters[0]) == sorted(letters[1]) or max(map(len, letters)) >= _LONG_WORD)


def has_other_letter(wanted: str, name: str) -> bool:
    """Return whether one letter is replaced. That may be a typo, but `shop-b` is as good a name as `shop-a`."""
    return _may_be_mistyped(wanted, name) and differ_in_one_letter(wanted, name)


def _may_be_mistyped(wanted: str, name: str) -> bool:
    short, long = sorted(len(letters_of(each)) for each in (wanted, name))
    if short < _LENGTH_MIN or long - short > 1:
        return False
    return _NUMBER.findall(wanted) == _NUMBER.findall(name)  # `line1` and `line2` are two fields
