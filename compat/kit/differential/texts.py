"""Compares the texts of error messages, separately from behaviour, where both servers send a message.

If only one server sends a message, `comparing.py` reports that as a difference between the responses.
"""

from __future__ import annotations

import re
from collections import Counter
from collections.abc import Iterator, Sequence
from typing import Final

from compat.kit.differential.comparing import Difference, describe
from compat.kit.differential.known import KNOWN, Known, Place, explanation
from compat.kit.differential.step import Step
from compat.kit.report import Texts

_SET: Final = re.compile(r"(?<=[\[{])[^\[\]{}]*[A-Za-z][^\[\]{}]*(?=[\]}])")
"""Matches the content of a Java set or map in an error message, so that its entries can be sorted.

Lists of numbers, such as replica ids, do not match, because their order is defined.
"""
_REQUEST: Final = re.compile(r"Request\(processor=.*\)")
_LINES_A_CASE: Final = 12


def comparable(words: str) -> str:
    """Normalize an error message for comparison: sort the Java sets in it, and remove any printed request object."""
    words = _REQUEST.sub("<request>", words)
    return _SET.sub(lambda found: ", ".join(sorted(found[0].split(", "))), words)


def pairs(case: str, left: Sequence[Step], right: Sequence[Step]) -> Iterator[Difference]:
    """Pair up the two servers' error messages in a test case, wherever both sent one in the same field.

    Each pair is yielded as a `Difference`, even if the two messages are equal.
    """
    for number, (a, b) in enumerate(zip(left, right, strict=False)):
        if a[:3] != b[:3]:
            return
        others = {path: words for path, words in b.texts}  # noqa: C416 (recorded pairs are lists)
        for path, words in a.texts:
            if path in others:
                yield Difference(case, number, a.api, a.version, a.note, path, words, others[path])


class TextCard:
    """Counts how many error messages have the same wording on both servers.

    A difference that is listed in `known` is counted as "explained", and any other as "unexplained".
    """

    def __init__(self, known: Sequence[Known] = KNOWN) -> None:
        self._known = [entry._replace(places=entry.texts) for entry in known]
        self.used: set[Place] = set()
        self._responses = 0
        self._seen: dict[int | str, Counter[str]] = {"equal": Counter(), "unexplained": Counter()}
        """How often each of the reference server's error messages occurred, grouped by the result of comparing it.

        The keys are "equal", "unexplained", and the numbers of the differences in `known.py`.
        """
        self._differences: dict[str, list[str]] = {}

    def add(self, case: str, left: Sequence[Step], right: Sequence[Step]) -> list[Difference]:
        """Compare the two servers' error messages in one test case, and return the undocumented differences."""
        unexplained = []
        found = list(pairs(case, left, right))
        self._responses += len({pair.step for pair in found})
        for pair in found:
            verdict: int | str = "equal"
            if comparable(pair.left) != comparable(pair.right):
                if reason := explanation(pair, self._known):
                    verdict = reason[0]
                    self.used.add(reason[1])
                else:
                    verdict = "unexplained"
                    unexplained.append(pair)
            self._seen.setdefault(verdict, Counter())[comparable(pair.right)] += 1
        if unexplained:
            self._differences[case] = describe(unexplained)[:_LINES_A_CASE]
        return unexplained

    def as_json(self) -> Texts:
        """Return the counts for the report.

        `distinct` counts each message text once. `distinct_equal` counts the texts that matched in every response.
        """
        differing = {words for verdict, seen in self._seen.items() if verdict != "equal" for words in seen}
        explained = {verdict: seen for verdict, seen in self._seen.items() if isinstance(verdict, int)}
        return {
            "responses": self._responses,
            "messages": sum(seen.total() for seen in self._seen.values()),
            "equal": self._seen["equal"].total(),
            "unexplained": self._seen["unexplained"].total(),
            "distinct": len(differing | self._seen["equal"].keys()),
            "distinct_equal": len(self._seen["equal"].keys() - differing),
            "explained": [
                {"known": number, "messages": seen.total(), "distinct": len(seen)}
                for number, seen in sorted(explained.items())
            ],
            "differences": self._differences,
        }
