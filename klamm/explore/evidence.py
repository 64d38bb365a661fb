"""Collects what a run's requests show about the cause of its finding. `advice.py` draws the conclusions."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from typing import TYPE_CHECKING

from klamm.explore import decisive
from klamm.explore.advice import Evidence, WeakWrites
from klamm.explore.behaviour import COMMITS, has_jumped_to_the_end
from klamm.explore.history import requests_of
from klamm.explore.outputs import ROWS
from klamm.explore.steps import passed_source, records_in
from klamm.explore.verdicts import Judgement, Reason, Verdict

if TYPE_CHECKING:
    from klamm.control.requests.decoding import Request
    from klamm.explore.ending import Ended
    from klamm.explore.faults import Fault
    from klamm.explore.outputs import Expectation
    from klamm.explore.run import Run
    from klamm.schemas.record_json import DecodedRecord


class Investigation:
    def __init__(self, run: Run, fault: Fault, ended: Ended, expectation: Expectation) -> None:
        self._run = run
        self._fault = fault
        self._ended = ended
        self._expectation = expectation
        self._requests = requests_of(run.cluster, f"Produce|EndTxn|Fetch|OffsetFetch|{COMMITS}")

    def evidence(self, judgement: Judgement, records: Sequence[DecodedRecord], *, is_total: bool) -> Evidence:
        """Return the evidence for a finding about these output records."""
        run = self._run
        writes = [each for each in self._requests if each.api == "Produce"]
        ends = [each for each in self._requests if each.api == "EndTxn"]
        last_write_ms = max((each.time for each in writes), default=0)
        last_end_ms = max((each.time for each in ends), default=0)
        inputs = [run.observer.actual(topic) for topic in run.behaviour.inputs]
        evidence = Evidence(
            kind=self._fault.kind,
            was_interrupted=self._ended.was_interrupted,
            keeps_exiting=judgement.reason is Reason.KEEPS_EXITING,
            is_total=is_total,
            has_refused_write=any(each.errors for each in writes),
            has_unanswered_write=any(each.content.expects_response and not each.has_response for each in writes),
            is_idempotent=any(batch.producer_id >= 0 for each in writes for batch in each.content.batches),
            has_failed_transaction=any(each.errors or not each.content.commits_transaction for each in ends),
            has_open_transaction=run.behaviour.commits_in_transaction and last_write_ms > last_end_ms,
            reads_uncommitted=decisive.uncommitted_fetch(self._requests, inputs) is not None,
        )
        if judgement.verdict is not Verdict.LOST:
            sources = decisive.sources_of(records, records_in(run, run.behaviour.inputs))
            return evidence._replace(was_redelivered=any(map(self._was_redelivered, sources)))
        evidence = evidence._replace(weak_writes=list(self._weak_writes(writes, records)))
        if is_total:  # a total does not show which input is missing
            return evidence._replace(has_skipped=self._has_reset_to_the_end())
        if run.feed.attempts:
            return evidence._replace(has_given_up_input=self._is_given_up(self._acknowledged_ms(records), records))
        return self._with_lost_input(evidence, records)

    def _weak_writes(self, writes: Sequence[Request], lost: Sequence[DecodedRecord]) -> Iterator[WeakWrites]:
        """Yield the writes without acks=all to the topics that lack output, and to those between the services."""
        behaviour, observer = self._run.behaviour, self._run.observer
        topics = {each.topic for each in lost} or behaviour.written  # a failed check names no records
        for topic in sorted({*topics, *behaviour.internal}.intersection(behaviour.written)):
            own = [each for each in writes if observer.actual(topic) in each.topics]
            if any(not each.content.has_acks_all for each in own):
                acks = 1 if all(each.content.expects_response for each in own) else 0
                unstored = decisive.count_taken_for_written(own, observer.actual(topic)) - len(
                    observer.records_of(topic)
                )
                yield WeakWrites(topic, acks, max(unstored, 0))

    def _with_lost_input(self, evidence: Evidence, lost: Sequence[DecodedRecord]) -> Evidence:
        passed = passed_source(self._run, lost, self._requests)
        if passed is None:  # klamm cannot tell which input is lost
            return evidence._replace(has_skipped=self._has_reset_to_the_end() and self._has_undelivered_input())
        request, source = passed
        if self._was_redelivered(source):
            return evidence._replace(was_redelivered=True)
        if request.api == "Fetch":
            return evidence._replace(has_skipped=self._has_reset_to_the_end())
        if decisive.delivery_count(self._requests, source) == 0:  # it has committed the end, where it had begun
            return evidence._replace(has_skipped=self._has_reset_to_the_end())
        return evidence._replace(has_given_up_input=self._is_given_up(request.time, lost))

    def _was_redelivered(self, record: DecodedRecord) -> bool:
        return decisive.delivery_count(self._requests, record) > 1

    def _has_undelivered_input(self) -> bool:
        inputs = records_in(self._run, self._run.behaviour.inputs)
        return any(decisive.delivery_count(self._requests, each) == 0 for each in inputs)

    def _has_reset_to_the_end(self) -> bool:
        behaviour = self._run.behaviour
        if behaviour.starts_at_latest and not behaviour.committed:
            return self._ended.was_interrupted
        return self._has_asked_for_the_end() or has_jumped_to_the_end(self._run.cluster)

    def _has_asked_for_the_end(self) -> bool:
        """Return whether a consumer has looked up the end of the log after its offset was out of range."""
        refused: list[Request] = [each for each in self._requests if "OFFSET_OUT_OF_RANGE" in each.errors]
        if not refused:
            return False
        lookups = requests_of(self._run.cluster, "ListOffsets", since=refused[0].time)
        return any(row.is_latest for each in lookups for row in each.content.offsets)

    def _acknowledged_ms(self, lost: Sequence[DecodedRecord]) -> float | None:
        """Return when the first lost item was acknowledged, unless it was sent again, and so may have been skipped."""
        items = {item for each in lost for item in self._expectation.items_in(each)}
        items.difference_update(self._run.feed.doubts().repeated)
        return next((each.time_ms for each in self._run.feed.attempts if each.item in items and not each.error), None)

    def _is_given_up(self, passed_ms: float | None, lost: Sequence[DecodedRecord]) -> bool:
        """Return whether the commit or acknowledgement at `passed_ms` is what has lost the records."""
        if passed_ms is None:
            return False
        if self._ended.was_interrupted and passed_ms >= self._ended.last_start_ms:
            return False  # the interrupted process has not done that
        return not self._may_have_outbox(lost)

    def _may_have_outbox(self, lost: Sequence[DecodedRecord]) -> bool:
        """With an outbox, the application rightly passes its input once that is stored, and loses the record later."""
        options = self._run.options
        if self._run.has_files:
            return True
        if all(each.topic == ROWS for each in lost):  # one store is the output itself
            return len(options.dependencies) > 1
        return bool(options.dependencies or options.before)
