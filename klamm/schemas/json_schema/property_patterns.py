"""Which properties the expressions in `patternProperties` match.

A comparison of schemas must end soon whatever a client has registered, and the time of Python's `re` can double with
each character of a name.
"""

from __future__ import annotations

import re
from functools import lru_cache
from math import comb
from typing import Final

from klamm.patterns.automaton import Automaton, compile_pattern
from klamm.patterns.char_classes import PatternError
from klamm.runtime.steps import do_at_once

_REPEATED_GROUP: Final = re.compile(r"\)[*+{]")
_SIZE_MAX: Final = 4000
"""The elements of an expression that is compiled and matched at once."""
_STEPS_MAX: Final = 500_000
"""`re` takes at most 10 ms for them, in which no other thread runs."""


def matches(pattern: str, name: str) -> bool:
    """Whether the expression is found anywhere in the name. One that Python does not know, or that could take too long,
    matches nothing.
    """
    try:
        return do_at_once(_compiled(pattern).matches(name))
    except PatternError:
        pass  # a look-ahead, for example
    repeats = sum(pattern.count(char) for char in "*+{") + 1
    if _REPEATED_GROUP.search(pattern) or comb(len(name) + repeats, repeats) > _STEPS_MAX:
        return False
    try:
        return re.search(pattern, name) is not None
    except (re.error, OverflowError):
        return False


@lru_cache(maxsize=256)
def _compiled(pattern: str) -> Automaton:
    return do_at_once(compile_pattern(f".*(?:{pattern}).*", _SIZE_MAX))
