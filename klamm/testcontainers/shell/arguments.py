"""Reads the arguments of the containers' programs, and refuses the forms that they lack."""

from __future__ import annotations

import getopt
import re
from typing import Final

from klamm.testcontainers.errors import Refused

_UNITS_S: Final = {"": 1, "s": 1, "m": 60, "h": 3600, "d": 86400}


def option_list(words: list[str], letters: str, *names: str) -> tuple[list[tuple[str, str]], list[str]]:
    """Split a program's arguments into its options and the rest, as `getopt` does. Raises Refused."""
    try:
        return getopt.gnu_getopt(words[1:], letters, list(names))
    except getopt.GetoptError as error:
        raise Refused(f"klamm's containers cannot run `{words[0]}`: {error.msg}") from None


def options(words: list[str], letters: str, *names: str) -> tuple[dict[str, str], list[str]]:
    """Split a program's arguments as `option_list` does, and keep the last value of each option."""
    found, rest = option_list(words, letters, *names)
    return dict(found), rest


def only(words: list[str], form: str) -> Refused:
    return Refused(f"klamm's containers can run `{words[0]}` only as in `{form}`")


def is_integer(text: str) -> bool:
    return re.fullmatch(r"\s*-?[0-9]{1,19}\s*", text) is not None


def seconds(text: str) -> float | None:
    match = re.fullmatch(r"(\d*\.?\d+|infinity|inf)([smhd]?)", text, re.ASCII)
    if match is None:
        return None
    return min(float(match[1]) * _UNITS_S[match[2]], 1e9)
