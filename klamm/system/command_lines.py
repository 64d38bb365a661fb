"""Converts between a command's words and the line that a user types into this system's shell."""

from __future__ import annotations

import os
import re
import shlex
from collections.abc import Iterable
from typing import Final

_PLAIN_ON_WINDOWS: Final = re.compile(r"[\w+=:./\\-]+")
_WINDOWS_PART: Final = re.compile(r""" "(?P<double>(?:[^"]|"")*)" | '(?P<single>[^']*)' """, re.VERBOSE)
"""A quoted part of a word. Single quotes work too, so that one settings file serves all systems."""
_WINDOWS_WORD: Final = re.compile(rf"""(?: {_WINDOWS_PART.pattern} | [^ \t\r\n"'] )+""", re.VERBOSE)


def join_command(words: Iterable[str]) -> str:
    """Quote a command for `sh`, or on Windows for `cmd.exe`. `split_command` returns the same words again.

    `cmd.exe` expands `%NAME%` even within quotes.
    """
    if os.name == "nt":
        return " ".join(map(_quote_for_windows, words))
    return shlex.join(words)


def split_command(line: str) -> list[str]:
    """Split a line into words, without expanding anything. Raises ValueError if a quote is not closed.

    On Windows, a backslash is an ordinary character, and `""` within double quotes stands for one quote.
    """
    if os.name != "nt":
        return shlex.split(line)
    if _WINDOWS_WORD.sub("", line).strip():
        raise ValueError("No closing quotation")
    return [_WINDOWS_PART.sub(_unquote_for_windows, word[0]) for word in _WINDOWS_WORD.finditer(line)]


def through_cmd(line: str) -> str:
    """Return the Windows command line that makes `cmd.exe` run `line` as it is written.

    It is a string, because `subprocess` escapes the quotes in a list in a way that `cmd.exe` does not understand.
    """
    shell = _quote_for_windows(os.environ.get("COMSPEC", "cmd.exe"))
    return f'{shell} /s /c "{line}"'


def _quote_for_windows(word: str) -> str:
    if _PLAIN_ON_WINDOWS.fullmatch(word):
        return word
    # Programs read backslashes before a quote as escapes. So they are doubled, or follow the closing quote.
    inner = word.rstrip("\\")
    final_backslashes = word[len(inner) :]
    escaped = re.sub(r'(\\*)"', r'\1\1""', inner)
    return f'"{escaped}"{final_backslashes}'


def _unquote_for_windows(part: re.Match[str]) -> str:
    if part["double"] is None:
        return part["single"]
    return re.sub(r'(\\*)\1""', r'\1"', part["double"])
