"""Tells a typing error from another name, for controls, commands and filters."""

from __future__ import annotations

import re
from operator import ne


def is_clear_typo(name: str, meant: str) -> bool:
    """Return whether two names differ only in case, separators, one missing letter or two swapped neighbours.

    A replaced letter does not count, because that often gives another word: "shipping" and "shopping". Nor does an
    added digit, as in "billing2".
    """
    short, long = sorted((letters_of(name), letters_of(meant)), key=len)
    shortened = (long[:at] + long[at + 1 :] for at in range(len(long)) if not long[at].isdigit())
    swapped = (long[:at] + long[at + 1] + long[at] + long[at + 2 :] for at in range(len(long) - 1))
    return short in (long, *shortened, *swapped)


def differ_in_one_letter(name: str, other: str) -> bool:
    letters, other_letters = letters_of(name), letters_of(other)
    return len(letters) == len(other_letters) and sum(map(ne, letters, other_letters)) == 1


def differ_in_label(name: str, other: str) -> bool:
    """Return whether two names differ in a short label, as "groupA" and "groupB", or "eu.shop" and "us.shop"."""
    label = r"(?<![^-_.])[^-_.]{1,3}(?![^-_.])|(?<=[a-z])[A-Z]$"
    return re.sub(label, "?", name) == re.sub(label, "?", other)


def letters_of(name: str) -> str:
    return re.sub("[-_. ]", "", name.lower())
