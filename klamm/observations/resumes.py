"""Finds consumers that add 1 to a stored offset, although that is already the offset of the next record."""

from __future__ import annotations

from bisect import bisect_left
from collections import defaultdict
from typing import TYPE_CHECKING, Final, TypeVar

from klamm.kproto import errors
from klamm.observations.commits import commits_each_record
from klamm.observations.facts import Observation, shown_client
from klamm.observations.stored_records import stored_records
from klamm.tuples import NamedTuple

if TYPE_CHECKING:
    from collections.abc import Iterable, Sequence

    from klamm.client.operation import Operation
    from klamm.observations.commits import GroupCommits
    from klamm.observations.facts import Facts, Offset, Read

Row = TypeVar("Row", "Read", "Offset")

_RELATED_S: Final = 10.0
"""The maximum time from an offset lookup to the fetch that uses it. A consumer fetches right after its lookup."""
_CHECKED_MAX: Final = 20
"""The maximum number of skipped offsets to look up for each consumer. Each lookup reads the log."""


class _Resume(NamedTuple):
    """A consumer's first fetch of a partition, and the offset at which it should have begun.

    `group` is empty if the consumer stores its offsets itself. `expected` is then where the previous one stopped.
    """

    read: Read
    expected: int
    group: str


def resumes_too_high(facts: Facts, groups: dict[str, GroupCommits]) -> Operation[list[Observation]]:
    """Report each consumer that has begun one offset too high, and so has skipped a record or got an error."""
    fetched, listed = _by_client(facts.fetched_offsets), _by_client(facts.listed_offsets)
    consumers = defaultdict[tuple[str, str, str], dict[int, _Resume]](dict)
    for key, reads in _by_client(facts.reads).items():
        for at, read in enumerate(reads):
            yield
            resume = _resume(facts, reads, at, fetched[key], listed[key]) if read.is_first else None
            if resume is not None:
                latest = consumers[read.client, resume.group, read.topic]
                # After OFFSET_OUT_OF_RANGE, or on a new leader, the same consumer starts again.
                if read.partition not in latest or read.offset != latest[read.partition].read.offset:
                    latest[read.partition] = resume
    observations = []
    for (_, group, _), latest in consumers.items():
        too_high = [each for _, each in sorted(latest.items()) if each.read.offset == each.expected + 1]
        if not too_high or any(each.read.offset == each.expected > 0 for each in latest.values()):
            continue  # a consumer that adds 1 does so in every partition
        if group and _commits_processed_offsets(groups.get(group, {}), too_high):
            continue
        # Without a group, the expected offset is only inferred, so one partition could be a deliberate seek.
        if not group and len(too_high) < 2:
            continue
        for resume in sorted(too_high, key=lambda each: each.read.error_code)[:_CHECKED_MAX]:
            if (yield from _is_harmful(resume)):
                observations.append(_observation(resume))
                break
    return observations


def _by_client(rows: Iterable[Row]) -> defaultdict[tuple[str, str, int], list[Row]]:
    grouped = defaultdict[tuple[str, str, int], list[Row]](list)
    for row in rows:
        grouped[row.client, row.topic, row.partition].append(row)
    return grouped


def _between(rows: Sequence[Row], first_s: float, last_s: float) -> Sequence[Row]:
    first, last = (bisect_left(rows, time_s, key=lambda row: row.time_s) for time_s in (first_s, last_s))
    return rows[first:last]


def _resume(
    facts: Facts, reads: Sequence[Read], at: int, fetched: Sequence[Offset], listed: Sequence[Offset]
) -> _Resume | None:
    """Return where the first fetch `reads[at]` should have begun, or None if that is unknown.

    The three lists are for one client id and partition, so they can mix several consumers that share the id.
    """
    read, before = reads[at], reads[at - 1] if at else None
    lookups = _between(fetched, read.time_s - _RELATED_S, read.time_s)
    if any(each.offset == read.offset for each in lookups):
        return _Resume(read, read.offset, next(each.group for each in reversed(lookups) if each.offset == read.offset))
    if any(each.offset == read.offset for each in _between(listed, read.time_s - _RELATED_S, read.time_s)):
        return None  # a reset, or a seek to a time or to the end
    if not lookups:
        if before is None or before.end < before.log_end or before.error_code or fetched:
            return None  # a stored offset is known only if a consumer without a group had read to the end
        if _between(listed, before.time_s, read.time_s):
            return None  # it may have calculated its position, for example to read the last record
        return _Resume(read, before.end, "")
    lookup = lookups[-1]
    if lookup.offset < 0:  # the group has no committed offset
        return None
    # After OFFSET_OUT_OF_RANGE, this consumer may itself fetch the committed offset, so later fetches do not count.
    until_s = read.time_s + (0 if read.error_code else _RELATED_S)
    if any(each.offset == lookup.offset for each in _between(reads, lookup.time_s, until_s)):
        return None  # another consumer with this client id has made the lookup, and has begun correctly
    if before is not None and before.offset <= read.offset <= max(before.end, before.log_end):
        # A running consumer may have reconnected, just after someone has looked up its lag.
        has_joined = any(
            (each.client, each.group) == (read.client, lookup.group) and before.time_s < each.time_s < read.time_s
            for each in facts.memberships
        )
        if not has_joined and (read.offset == before.end or before.end < before.log_end):
            return None
    return _Resume(read, lookup.offset, lookup.group)


def _commits_processed_offsets(partitions: GroupCommits, resumes: Sequence[_Resume]) -> bool:
    """Return whether the group may also commit one offset too low, in which case adding 1 skips nothing."""
    return any(map(commits_each_record, partitions.values())) or all(
        any(
            commit.sent.offset == expected and commit.is_at_last
            for commit in partitions.get((read.topic, read.partition), ())
        )
        for read, expected, _ in resumes
    )


def _is_harmful(resume: _Resume) -> Operation[bool]:
    """Return whether the fetch has skipped a record, or has failed. Skipping a marker or a gap is harmless."""
    read, expected, _ = resume
    if read.error_code:
        return read.error_code == errors.OFFSET_OUT_OF_RANGE
    partition = read.topic, read.partition
    return bool((yield from stored_records(partition, expected, expected + 1, 1, is_committed=read.is_committed)))


def _observation(resume: _Resume) -> Observation:
    read, expected, group = resume
    partition = f"{read.topic}-{read.partition}"
    if group:
        start = f"Group {group} had committed offset {expected} of {partition}, but {shown_client(read.client)} began"
    else:
        start = f"The next offset of {shown_client(read.client)} in {partition} was {expected}, but it then began"
    effect = "got OFFSET_OUT_OF_RANGE" if read.error_code else f"skipped the record at {expected}"
    return Observation(
        kind="resume-too-high",
        text=f"{start} to fetch at {read.offset}, and {effect}. A stored offset already names the next record, so "
        "resume there without adding 1.",
    )
