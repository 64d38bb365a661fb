"""Counts how many responses of two servers are equal or differ, by API version and by test case.

A difference is "explained" if `known.py` lists it. Each response counts once: as equal if it has no differences, as
explained if all of them are explained, and otherwise as unexplained. The pages in docs/ are generated from these
counts, which do not depend on the time or the machine.
"""

from __future__ import annotations

from collections import Counter, defaultdict
from collections.abc import Mapping, Sequence
from typing import cast

from compat.kit.differential.comparing import Difference, describe, what
from compat.kit.differential.known import KNOWN, Known, Place, explanation
from compat.kit.differential.step import Step
from compat.kit.differential.texts import TextCard
from compat.kit.report import CaseFindings, CaseRow, Counts, Score, VersionRow

VERDICTS = ("equal", "explained", "unexplained")
_LINES_A_CASE = 12
_KINDS_AN_API = 20


def _counts(by_verdict: Mapping[str, int]) -> Counts:
    return {
        "equal": by_verdict["equal"],
        "explained": by_verdict["explained"],
        "unexplained": by_verdict["unexplained"],
    }


class Card:
    """The score card: counts how many of the two servers' responses are equal, by test case and by API version.

    A difference that is listed in `known` is counted as "explained", and any other as "unexplained".
    """

    def __init__(self, known: Sequence[Known] = KNOWN) -> None:
        self.cases = 0
        self.texts = TextCard(known)
        self._known = known
        self._used: set[Place] = set()
        self._cells: dict[tuple[str, int], dict[str, int]] = defaultdict(lambda: dict.fromkeys(VERDICTS, 0))
        self._by_case: list[CaseRow] = []
        self._kinds: dict[str, Counter[str]] = defaultdict(Counter)

    def add(self, name: str, steps: Sequence[Step], differences: Sequence[Difference],
            cut: str = "", skipped: Mapping[str, int] | None = None,
            more: CaseFindings | None = None) -> list[Difference]:  # fmt: skip
        """Add one case's responses to the totals, and return the differences that `known.py` does not explain.

        If the case ended early, `cut` says why. `skipped` counts the skipped steps by reason. `more` has extra fields
        for the case's row in the report; empty ones are left out.
        """
        self.cases += 1
        verdicts = ["equal"] * len(steps)
        unexplained, numbers = [], set()
        for found in differences:
            reason = explanation(found, self._known)
            if reason is None:
                unexplained.append(found)
                self._kinds[found.api][what(found)] += 1
            else:
                number, place = reason
                self._used.add(place)
                numbers.add(number)
            if found.step < len(steps):
                worst = "explained" if reason is not None else "unexplained"
                verdicts[found.step] = max(verdicts[found.step], worst, key=VERDICTS.index)
        for step, verdict in zip(steps, verdicts, strict=True):
            self._cells[step.api, step.version][verdict] += 1
        row: CaseRow = {
            "case": name,
            "equal": verdicts.count("equal"),
            "explained": verdicts.count("explained"),
            "unexplained": verdicts.count("unexplained"),
            "known": sorted(numbers),
        }
        if cut:
            row["cut"] = cut
        if skipped:
            row["skipped"] = dict(skipped)
        if unexplained:
            row["differences"] = describe(unexplained)[:_LINES_A_CASE]
        self._by_case.append(cast(CaseRow, {**row, **{key: value for key, value in (more or {}).items() if value}}))
        return unexplained

    def total(self, verdict: str) -> int:
        """Return the number of responses with this verdict: "equal", "explained" or "unexplained"."""
        return sum(cell[verdict] for cell in self._cells.values())

    def unused(self) -> list[Place]:
        """Return the patterns for intended differences (`known.py`) that matched nothing in this run."""
        used = self._used | self.texts.used
        return [place for entry in self._known for place in (*entry.places, *entry.texts) if place not in used]

    def summary(self) -> str:
        """Return the totals as one line of text."""
        answers = sum(map(self.total, VERDICTS))
        counts = ", ".join(f"{self.total(verdict)} {verdict}" for verdict in VERDICTS)
        return f"{self.cases} cases, {answers} answers of {len(self._cells)} API versions: {counts}"

    def asked(self) -> set[tuple[str, int]]:
        """Return the (API name, version) pairs that the test cases have sent."""
        return set(self._cells)

    def as_json(self) -> Score:
        """Return the totals, a row per API version and per case, and each API's most common unexplained differences."""
        rows: list[VersionRow] = [
            {"api": api, "version": version, **_counts(cell)} for (api, version), cell in sorted(self._cells.items())
        ]
        return {
            "cases": self.cases,
            "answers": sum(map(self.total, VERDICTS)),
            **_counts({verdict: self.total(verdict) for verdict in VERDICTS}),
            "skipped": sum(sum(row.get("skipped", {}).values()) for row in self._by_case),
            "not_counted": sum(sum(row.get("not_counted", {}).values()) for row in self._by_case),
            "api_versions": rows,
            "by_case": self._by_case,
            "differing": {api: dict(kinds.most_common(_KINDS_AN_API)) for api, kinds in sorted(self._kinds.items())},
            "texts": self.texts.as_json(),
        }
