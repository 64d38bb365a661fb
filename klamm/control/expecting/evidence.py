"""Judges whether the application has dealt with the test's input."""

from __future__ import annotations

from typing import TYPE_CHECKING

from klamm.client.completeness import partition_names
from klamm.control.waiting.lag import explanations
from klamm.findings import Finding, Kind
from klamm.tuples import NamedTuple

if TYPE_CHECKING:
    from collections.abc import Collection, Iterator, Mapping, Sequence

    from klamm.control.deliveries import Reads
    from klamm.control.waiting.lag import Lag
    from klamm.kproto.request import TopicPartition


class Subscriber(NamedTuple):
    """A group, with its lag in each partition that it reads and that has input.

    `has_left` says that it has had members, and that none is connected now.
    """

    group_id: str
    is_share: bool
    lags: Mapping[TopicPartition, Lag]
    has_left: bool = False

    def has_given_up(self, produced: Collection[TopicPartition]) -> bool:
        """Return whether it has stopped amid what others have written, as a test's reader of the output does."""
        return self.has_left and self.lags.keys().isdisjoint(produced) and any(lag.total for lag in self.lags.values())


class InputFacts(NamedTuple):
    """What has become of a test's input, which is never in the expected topic.

    - `produced` has the offsets that `produce` has written.
    - `firsts` has the first offset that anyone has written since the test began. That includes input from an HTTP
      request, and what the application has written to a retry or repartition topic.
    - `retries` has those of these partitions that are in retry topics, unless the test has used their topic itself.
    - `grown` has the partitions that have got records while these facts were collected.
    - `own` is `produced` without what the test's fixtures have written.
    - A delivery before `since_s` was for an earlier test, or for a setup that has written to the expected topic.
    - `sought_groups` has the groups that the test has moved with `seek`.
    """

    produced: Mapping[TopicPartition, range]
    firsts: Mapping[TopicPartition, int]
    subscribers: Sequence[Subscriber]
    reads: Reads
    retries: Collection[TopicPartition] = ()
    grown: Collection[TopicPartition] = ()
    own: Mapping[TopicPartition, range] = {}
    since_s: float = 0.0
    sought_groups: Collection[str] = ()


def undelivered(produced: Mapping[TopicPartition, range], reads: Reads) -> set[TopicPartition]:
    """Return the partitions whose last input record has not been sent to any client."""
    lasts = {partition: offsets[-1] for partition, offsets in produced.items()}
    return lasts.keys() - reads.reaching(lasts) if reads.is_complete else set()


def judge_delivery(facts: InputFacts) -> str:
    """Say what is missing for a list with records, or return "". These are evidence, so it needs no commits."""
    reads = facts.reads
    if not (waiting := undelivered(facts.produced, reads)):
        return ""
    if not (begun := reads.reaching(facts.firsts)):
        return _nobody_has_read(facts, waiting)
    # A topic without a reader can have reference data. A consumer without a group shows only by its fetches.
    waiting &= begun.union(*(each.lags for each in facts.subscribers))
    # A test can check that its consumer leaves out earlier records, after a `seek` or by starting at the end.
    waiting -= {key for each in facts.subscribers for key, lag in each.lags.items() if not lag.total}
    waiting -= {key for _, key, end in reads.ends if key in waiting and end >= facts.produced[key].stop}
    return f"no client has been sent all input in {partition_names(waiting)}" if waiting else ""


def judge_commits(facts: InputFacts) -> str:
    """Say what is missing for an empty list, which has only the groups' commits as evidence, or return ""."""
    reads = facts.reads
    if not facts.firsts:
        return "the test has given its application no input"
    for group_id, is_share, lags, _ in facts.subscribers:
        if behind := [key for key, lag in lags.items() if lag.total]:
            positions = {key: lags[key].position for key in behind}
            reasons = explanations(lags, reads.maybe_of_group(group_id).reaching(positions), is_share=is_share)
            if facts.produced and lags.keys().isdisjoint(facts.produced):
                reasons.append("if that is the test's own consumer, close it first")
            return "; ".join([f"group {group_id} has not committed the input in {partition_names(behind)}", *reasons])
    # One group may have passed a record on to another, whose lag had been read before.
    if grown := [key for key in facts.grown if any(key[0] in dict(each.lags.keys()) for each in facts.subscribers)]:
        return f"there is still new input in {partition_names(grown)}"
    recent, firsts = reads.since(facts.since_s), facts.firsts
    for group_id, is_share, lags, _ in facts.subscribers:
        # A group has no lag behind aborted records either. A share group's stored offset can be out of date.
        passed = {key: firsts[key] for key, lag in lags.items() if is_share or (lag.offset or 0) > firsts[key]}
        if passed and (not reads.is_complete or recent.maybe_of_group(group_id).reaching(passed)):
            return ""
    if facts.subscribers:
        return _without_evidence(facts, facts.subscribers[0])
    if reads.is_complete and not reads.reaching(facts.firsts):
        return _nobody_has_read(facts, facts.produced or facts.firsts)
    text = f"no group has committed the input in {partition_names(facts.produced or facts.firsts)}"
    unread = undelivered(facts.produced, reads)
    return f"{text}, and nobody has read {partition_names(unread)}" if unread else text


def judge_remains(facts: InputFacts) -> Iterator[Finding]:
    """Find the input that has not been dealt with, although the groups have committed."""
    reads = facts.reads
    # Spring gives each retry topic a group of its own, which can join long after the first one.
    if unread := set(facts.retries).difference(*(each.lags for each in facts.subscribers)):
        yield Finding(Kind.UNREAD_INPUT, f"no group reads the retries in {partition_names(unread)} yet")
    # This may be reference data that the application does not need, or input for a listener that is still starting.
    if unread := undelivered(facts.own, reads).difference(*(each.lags for each in facts.subscribers)):
        text = f"expect: nobody has read {partition_names(unread)}. If a group should, call wait(group=...) first"
        yield Finding(Kind.UNREAD_TOPIC, text)
    for group_id, _, lags, _ in facts.subscribers if reads.is_complete else ():
        skipped = {key for key in lags if key in facts.own}.difference(
            each.partition
            for each in reads.maybe_of_group(group_id).deliveries
            if each.partition in facts.own and each.first <= facts.own[each.partition].start < each.end
        )
        if skipped and group_id not in facts.sought_groups:
            yield Finding(Kind.SKIPPED_INPUT, _has_skipped(group_id, skipped))


def _without_evidence(facts: InputFacts, group: Subscriber) -> str:
    """Explain why a group has no lag, although it has not committed a record that it was sent in this test."""
    if all((lag.offset or 0) <= facts.firsts[key] for key, lag in group.lags.items()):
        return f"the input in {partition_names(group.lags)} has no committed record"
    if facts.reads.maybe_of_group(group.group_id).reaching({key: facts.firsts[key] for key in group.lags}):
        return f"group {group.group_id} has read the input in {partition_names(group.lags)} before this test"
    return _has_skipped(group.group_id, group.lags)


def _has_skipped(group_id: str, partitions: Collection[TopicPartition]) -> str:
    return (
        f"group {group_id} has skipped input in {partition_names(partitions)}. To read the existing records, set "
        "auto.offset.reset to earliest"
    )


def _nobody_has_read(facts: InputFacts, partitions: Collection[TopicPartition]) -> str:
    cause = "The application is still starting, or reads another topic"
    if facts.subscribers:
        cause = f"Group {facts.subscribers[0].group_id} is still starting, or has started after these records"
    return f"nobody has read the input in {partition_names(partitions)}. {cause}"
