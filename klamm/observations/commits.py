"""Finds groups that commit the offset of the record that they have processed, instead of the next offset.

For example, a partition has the records 0 to 4, and the group commits 4 instead of 5. One such commit proves nothing,
because a correct consumer also commits 4 just before it processes the last record. So a group is reported only if it
stays one offset short in every partition, and has committed too low repeatedly.
"""

from __future__ import annotations

from bisect import bisect_right
from collections import defaultdict
from itertools import pairwise
from typing import TYPE_CHECKING, Final

from klamm.client.groups import committed_offsets
from klamm.kproto.errors import KafkaError
from klamm.observations.facts import Observation, shown_client
from klamm.observations.stored_records import stored_records
from klamm.tuples import NamedTuple

if TYPE_CHECKING:
    from collections.abc import Collection, Sequence

    from klamm.client.operation import Operation
    from klamm.kproto.request import TopicPartition
    from klamm.observations.facts import Facts, Offset, Read

_IDLE_S: Final = 6.0
"""How long a consumer must keep fetching without a new commit to count as idle.

Most clients commit automatically every 5 s, so a correct commit would have arrived by then.
"""
_COMMIT_AGE_MIN_S: Final = 1.0
"""The minimum age of the last commit of a consumer that commits each record. Until then, another one may follow."""
_LOW_COMMITS_MIN: Final = 3
"""How many commits in a row must be too low. A correct consumer can send one or two that look like that."""
_TRAILING_MAX: Final = 100
"""How many offsets after the last record may belong to markers, aborted records and gaps.

A group that is further from the end is almost certainly just behind, so the rule does not read the log for it.
"""


class Progress(NamedTuple):
    """How far a group has read a partition.

    `start` is the offset at which the latest consumer began to read, or -1 if that is unknown. `received` is the offset
    after the last record that this consumer has received.
    """

    time_s: float
    start: int
    received: int
    log_end: int
    read: Read


class Commit(NamedTuple):
    """A commit, and how far the group had read by then. `progress` is None if the log has no earlier fetch."""

    sent: Offset
    progress: Progress | None

    @property
    def is_at_start(self) -> bool:
        """Whether the committed offset is that of the first record that the consumer has received."""
        return self.progress is not None and self.progress.start == self.sent.offset < self.progress.received

    @property
    def is_at_last(self) -> bool:
        """Whether the consumer has received the whole partition, and has committed the last offset in it."""
        return self.progress is not None and self.sent.offset + 1 == self.progress.received == self.progress.log_end

    @property
    def is_caught_up(self) -> bool:
        """Whether the committed offset is past all received records, which proves that the consumer adds 1."""
        progress = self.progress
        return progress is not None and self.sent.offset >= max(progress.received, progress.log_end, progress.start + 1)


GroupCommits = dict["TopicPartition", list[Commit]]


def commits_by_group(facts: Facts) -> Operation[dict[str, GroupCommits]]:
    """Return the commits of each group and partition, oldest first."""
    clients = defaultdict[str, set[str]](set)
    reads: defaultdict[TopicPartition, list[Read]] = defaultdict(list)
    for sent in facts.commits:
        clients[sent.group].add(sent.client)
    for membership in facts.memberships:  # a transactional commit has the producer's client id, not the consumer's
        clients[membership.group].add(membership.client)
    for read in facts.reads:
        reads[read.topic, read.partition].append(read)
    groups = defaultdict[str, GroupCommits](dict)
    histories: dict[tuple[str, TopicPartition], list[Progress]] = {}
    for sent in facts.commits:
        partition = sent.topic, sent.partition
        if (history := histories.get((sent.group, partition))) is None:
            history = histories[sent.group, partition] = yield from _history(reads[partition], clients[sent.group])
        known = bisect_right(history, sent.time_s, key=lambda progress: progress.time_s)
        groups[sent.group].setdefault(partition, []).append(Commit(sent, history[known - 1] if known else None))
        yield
    return groups


def _history(reads: Sequence[Read], clients: Collection[str]) -> Operation[list[Progress]]:
    """Return the progress of these clients at each fetch request and response, oldest first."""
    history: list[Progress] = []
    start = log_end = -1
    for read in reads:
        if read.client in clients:
            start = read.offset if read.is_first else start
            history.append(Progress(read.time_s, start, read.offset, log_end, read))
            if read.end > read.offset or read.log_end >= 0:
                log_end = read.log_end
                history.append(Progress(read.response_s, start, read.end, log_end, read))
        yield
    return sorted(history, key=lambda progress: progress.time_s)


def commits_too_low(facts: Facts, groups: dict[str, GroupCommits], now_s: float) -> Operation[list[Observation]]:
    """Report each group that commits too low, and has stopped one offset short in all its partitions."""
    observations = []
    for group, partitions in groups.items():
        yield
        last = [commits[-1] for commits in partitions.values()]
        members = {commit.sent.member for commit in last}
        if any(each.is_caught_up and each.sent.member in members for own in partitions.values() for each in own):
            continue  # a member that has once committed past all its records does add 1
        if any(map(commits_each_record, partitions.values())):  # strong evidence, so a short wait is enough
            age_s = now_s - max(commit.sent.time_s for commit in last)
            has_stopped_short = age_s >= _COMMIT_AGE_MIN_S or _have_stopped(facts, last)
        elif any(_counts_up(commits, 1, 2) for commits in partitions.values()):
            continue  # it has committed 1 and 2 for the records 0 and 1, which is correct
        else:
            # A correct consumer also commits its position in partitions from which it has not taken a record yet.
            # Of the partitions that it has read, only the one in progress can be just before its last record.
            advanced = sum(any(not each.is_at_start for each in commits) for commits in partitions.values())
            is_suspicious = advanced > 1 or any(map(_is_repeatedly_low, partitions.values()))
            has_stopped_short = is_suspicious and _have_stopped(facts, last)
        if has_stopped_short and (yield from _are_last_records(group, last)):
            observations.append(_observation(last))
    return observations


def commits_each_record(commits: Sequence[Commit]) -> bool:
    """Return whether a consumer has committed the offsets of its first records, such as 0, 1, 2 instead of 1, 2, 3."""
    return _counts_up(commits, 0, _LOW_COMMITS_MIN)


def _counts_up(commits: Sequence[Commit], shift: int, count: int) -> bool:
    """Return whether a member's first commits have the offsets of its first `count` records, each plus `shift`.

    Later commits do not count, because their `start` may be that of another consumer with the same client id.
    """
    changes = _without_repeats(commits)
    return any(
        progress is not None
        and 0 <= progress.start < progress.received
        and [each.sent.offset - progress.start - shift for each in changes[at : at + count]] == [*range(count)]
        for at, (sent, progress) in enumerate(changes)
        if at == 0 or changes[at - 1].sent.member != sent.member
    )


def _is_repeatedly_low(commits: Sequence[Commit]) -> bool:
    """Return whether a single partition's commits were too low more than once.

    Either several batches in a row were each committed with the offset of their last record, or a later member has
    received the last record again, and has committed the same offset.
    """
    latest, last = _without_repeats(commits)[-_LOW_COMMITS_MIN:], commits[-1]
    if len(latest) == _LOW_COMMITS_MIN and all(each.is_at_last for each in latest):
        # Steps of 1 prove nothing: if records arrive singly, a correct consumer's late commits look the same.
        return all(later.sent.offset > earlier.sent.offset + 1 for earlier, later in pairwise(latest))
    return last.is_at_start and not latest[-1].is_at_start and latest[-1].is_at_last


def _without_repeats(commits: Sequence[Commit]) -> list[Commit]:
    """Return the commits without those that repeat the previous offset."""
    return [commits[0], *(later for earlier, later in pairwise(commits) if later.sent.offset != earlier.sent.offset)]


def _have_stopped(facts: Facts, last: Sequence[Commit]) -> bool:
    """Return whether each commit's member has left the group or is idle.

    A killed member does not count, because it may have been about to process the last record.
    """
    left = {(each.group, each.member) for each in facts.memberships if each.has_left}
    return all(
        (sent.group, sent.member) in left or (progress is not None and progress.read.active_s >= sent.time_s + _IDLE_S)
        for sent, progress in last
    )


def _are_last_records(group: str, last: Sequence[Commit]) -> Operation[bool]:
    """Return whether the commits are still in effect, and each is at its partition's last, received record."""
    for sent, progress in last:
        if progress is None or not sent.offset < progress.log_end <= min(
            progress.received, sent.offset + _TRAILING_MAX
        ):
            return False
    try:
        current = yield from committed_offsets(group)
    except KafkaError:
        return False
    for sent, progress in last:
        partition = sent.topic, sent.partition
        if progress is None or partition not in current or current[partition].offset != sent.offset:
            return False
        is_committed = progress.read.is_committed
        records = yield from stored_records(partition, sent.offset, progress.log_end, 2, is_committed=is_committed)
        if [record.offset for record in records] != [sent.offset]:
            return False
    return True


def _observation(last: Sequence[Commit]) -> Observation:
    sent = min((commit.sent for commit in last), key=lambda sent: (sent.topic, sent.partition))
    others = ""
    if len(last) == 2:
        others = ", and likewise in 1 more partition"
    elif len(last) > 2:
        others = f", and likewise in {len(last) - 1} more partitions"
    return Observation(
        kind="commit-too-low",
        text=f"Group {sent.group} ({shown_client(sent.client)}) has received the last record of "
        f"{sent.topic}-{sent.partition}, at offset {sent.offset}, and has committed {sent.offset} instead of "
        f"{sent.offset + 1}{others}, so it gets that record again after each restart. "
        "Commit the offset of the processed record plus 1.",
    )
