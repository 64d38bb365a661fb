"""Matches property names against the regular expressions in `patternProperties`.

Python's `re` cannot be used for every pattern, because it can take exponential time, and a schema comparison must
finish quickly whatever a client has registered.
"""

from __future__ import annotations

import re
from functools import lru_cache
from math import comb
from typing import Final

from klamm.patterns.automaton import Automaton, compile_pattern
from klamm.patterns.char_classes import PatternError
from klamm.runtime.steps import run_to_completion

_REPEATED_GROUP: Final = re.compile(r"\)[*+{]")
_SIZE_MAX: Final = 4000
"""The maximum size of the automaton for one pattern.

The size is limited because an automaton is compiled and run without yielding to the event loop.
"""
_STEPS_MAX: Final = 500_000
"""The maximum number of steps that a match may need if it is done with Python's `re`.

This many steps take at most 10 ms, during which `re` holds the GIL.
"""


def matches(pattern: str, name: str) -> bool:
    """Return whether `pattern` occurs anywhere in `name`. Unsupported or potentially slow patterns match nothing."""
    try:
        return run_to_completion(_compiled(pattern).matches(name))
    except PatternError:
        pass  # unsupported by the automaton, such as a look-ahead; fall back to `re`
    repeats = sum(pattern.count(char) for char in "*+{") + 1
    if _REPEATED_GROUP.search(pattern) or comb(len(name) + repeats, repeats) > _STEPS_MAX:
        return False
    try:
        return re.search(pattern, name) is not None
    except (re.error, OverflowError):
        return False


@lru_cache(maxsize=256)
def _compiled(pattern: str) -> Automaton:
    return run_to_completion(compile_pattern(f".*(?:{pattern}).*", _SIZE_MAX))
