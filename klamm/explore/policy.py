"""Which findings and gaps fail an exploration: the options that choose them, and the file of accepted ones."""

from __future__ import annotations

from collections.abc import Collection
from pathlib import Path
from typing import Final

from klamm.explore.verdicts import FAILURES, FINDINGS, NOT_EXACTLY_ONCE, Verdict
from klamm.system.nesting import parse_json
from klamm.system.text_files import decode_text, read_limited
from klamm.tuples import NamedTuple

Accepted = Collection[tuple[str, str]]
"""Known findings as (verdict, fault) pairs, and known gaps as ("untested", subject) pairs."""
UNTESTED: Final = "untested"
NOTHING_TESTED: Final = UNTESTED, "everything"
"""Accepts an exploration that has judged nothing."""
ORDER: Final = "order"
"""The subject of the gap that the order of the output is not tested."""


class Policy(NamedTuple):
    """`fail_on` has further verdicts that fail. With `is_strict`, every gap fails unless it is accepted."""

    accepted: Accepted = ()
    is_exactly_once: bool = False
    is_strict: bool = False
    fail_on: Collection[str] = ()

    @property
    def failing(self) -> list[str]:
        return [*filter(self.fails_for, FINDINGS)]

    def fails_for(self, verdict: Verdict) -> bool:
        if verdict in FAILURES or verdict in self.fail_on:
            return True
        return self.is_exactly_once and verdict in NOT_EXACTLY_ONCE

    def fails_for_gap(self, subject: str) -> bool:
        return self.is_strict or (subject == ORDER and Verdict.REORDERED in self.fail_on)

    def accepts(self, verdict: str, *faults: str) -> bool:
        return any((verdict, fault) in self.accepted for fault in faults)


def read_fail_on(words: Collection[str]) -> list[str]:
    """Check the values of `--fail-on`. Raises ValueError."""
    for word in words:
        if word.lower() not in FINDINGS:
            raise ValueError(f"--fail-on must be one of {', '.join(FINDINGS)}; not {word!r}. For gaps, pass --strict")
    return [word.lower() for word in words]


def read_accepted(option: str, path: Path | None) -> Accepted:
    """Read the file that `option` names: lines of a verdict and a fault, or an earlier `--json` file.

    Raises ValueError.
    """
    try:
        return () if path is None else _parse_accepted(decode_text(read_limited(path)))
    except (ValueError, OSError) as error:
        raise ValueError(f"{option} {path}: {getattr(error, 'strerror', None) or error}") from None


def _parse_accepted(text: str) -> Accepted:
    if text.lstrip().startswith("{"):
        try:
            content = parse_json(text)
            known = {(UNTESTED, each["subject"]) for each in content.get("gaps", ())}
            for each in content["findings"]:
                known.update((verdict, each["fault"]) for verdict in (each["verdict"], *each.get("also", ())))
            return known
        except (KeyError, TypeError):
            raise ValueError("it is JSON, but not a file that --json has written") from None
    accepted = set()
    for number, line in enumerate(text.splitlines(), 1):
        if words := line.partition("#")[0].split():
            if len(words) != 2 or words[0].lower() not in (*FINDINGS, UNTESTED):
                names = ", ".join([*FINDINGS, UNTESTED])
                raise ValueError(f"line {number} needs a verdict ({names}) and a fault: 'stuck garbage:orders'")
            accepted.add((words[0].lower(), words[1]))
    return accepted
