"""Sets of line numbers or offsets, written as `2,5-9,40-`. They say what a stopped command has left to send."""

from __future__ import annotations

import re
from bisect import bisect_right
from collections.abc import Iterable, Mapping
from typing import Final

ENDLESS: Final = 2**63 - 1
"""The end of a range such as `40-`."""


class NumberSet:
    """A set of numbers. Its `ranges` are sorted, and do not touch each other."""

    def __init__(self, ranges: Iterable[range] = ()) -> None:
        self.ranges: list[range] = []
        for each in sorted(filter(None, ranges), key=lambda each: each.start):
            if self.ranges and each.start <= self.ranges[-1].stop:
                last = self.ranges[-1]
                self.ranges[-1] = range(last.start, max(last.stop, each.stop))
            else:
                self.ranges.append(each)
        self._starts = [each.start for each in self.ranges]

    @classmethod
    def of(cls, numbers: Iterable[int]) -> NumberSet:
        return cls(range(number, number + 1) for number in numbers)

    @classmethod
    def parse(cls, text: str) -> NumberSet:
        """Parse a list such as `2,5-9,40-`, whose ranges include both ends. Raises ValueError."""
        return cls(map(_parse_range, text.split(",")))

    def __bool__(self) -> bool:
        return bool(self.ranges)

    def __contains__(self, number: int) -> bool:
        index = bisect_right(self._starts, number) - 1
        return index >= 0 and number in self.ranges[index]

    def __str__(self) -> str:
        return ",".join(map(_range_text, self.ranges))

    def within(self, start: int, stop: int = ENDLESS) -> NumberSet:
        return NumberSet(range(max(each.start, start), min(each.stop, stop)) for each in self.ranges)

    def without(self, numbers: Iterable[int]) -> NumberSet:
        removed = sorted(numbers)
        kept = []
        for each in self.ranges:
            start = each.start
            for number in removed[bisect_right(removed, start - 1) : bisect_right(removed, each.stop - 1)]:
                kept.append(range(start, number))
                start = number + 1
            kept.append(range(start, each.stop))
        return NumberSet(kept)


EVERY_NUMBER: Final = NumberSet([range(ENDLESS)])


def _parse_range(text: str) -> range:
    parts = re.fullmatch("(?P<first>[0-9]{1,18})(?P<dash>-(?P<last>[0-9]{1,18})?)?", text)
    if parts is None:
        raise ValueError(f"{text[:50]!r} is not a number or a range, such as 2, 5-9 or 40-")
    first = int(parts["first"])
    if parts["dash"] == "-":
        return range(first, ENDLESS)
    last = int(parts["last"] or first)
    if last < first:
        raise ValueError(f"the range {text} ends before it begins")
    return range(first, last + 1)


def _range_text(numbers: range) -> str:
    if numbers.stop == ENDLESS:
        return f"{numbers.start}-"
    if numbers.start == numbers[-1]:
        return str(numbers.start)
    return f"{numbers.start}-{numbers[-1]}"


def parse_offsets(text: str) -> dict[int, NumberSet]:
    """Parse the offsets of several partitions, such as `0:2,5-9/1:40-`. Raises ValueError."""
    offsets = {}
    for part in text.split("/"):
        index, colon, numbers = part.partition(":")
        if not colon or not re.fullmatch("[0-9]{1,9}", index):
            raise ValueError(f"{part[:50]!r} is not a partition with offsets, such as 0:2,5-9")
        if int(index) in offsets:
            raise ValueError(f"partition {index} is listed twice")
        offsets[int(index)] = NumberSet.parse(numbers)
    return offsets


def offsets_text(offsets: Mapping[int, NumberSet]) -> str:
    """Format offsets for `parse_offsets`. The text is empty if there are none."""
    return "/".join(f"{index}:{offsets[index]}" for index in sorted(offsets) if offsets[index])
