"""Explains the verdict of a run: what klamm did, what the application did, and which records are affected."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from typing import TYPE_CHECKING, Final

from klamm.client.completeness import partition_names
from klamm.explore.advice import Advice, advice_for
from klamm.explore.evidence import Investigation
from klamm.explore.output_facts import lacks_only_intermediate_values, shortage
from klamm.explore.outputs import ROWS
from klamm.explore.phrases import RecordJson, as_json, shown
from klamm.explore.steps import Step, steps_of
from klamm.explore.verdicts import FINDINGS, Check, Help, Judgement, Reason, Verdict, WaitEnd
from klamm.system.humanize import counted
from klamm.tuples import NamedTuple

if TYPE_CHECKING:
    from klamm.explore.ending import Ended
    from klamm.explore.faults import Fault
    from klamm.explore.last_values import WrongValue
    from klamm.explore.outputs import Expectation
    from klamm.explore.run import Run
    from klamm.schemas.record_json import DecodedRecord

_RECORDS_MAX: Final = 100


class Outcome(NamedTuple):
    """A run with a fault, explained.

    - `action` says what klamm did, and `effect` what the application did.
    - `advice` has a finding's fix if `is_cause_known`, and else its usual causes. For a gap, it says how to close it.
    - `records` are the affected output records, and `output` the last lines that the application or the check printed.
    - `timeline` counts its seconds from the beginning of the run.
    - `new_topics` are the output topics that the clean runs have not written, such as one for dead letters.
    - `reason` and `also` are those of the `Judgement`.
    - `has_timed_out` says whether the last wait has lasted for all of `--patience`.
    """

    fault: str
    verdict: Verdict
    action: str
    effect: str
    advice: str = ""
    records: Sequence[RecordJson] = ()
    output: Sequence[str] = ()
    timeline: Sequence[Step] = ()
    new_topics: Sequence[str] = ()
    reason: Reason | None = None
    also: Sequence[Verdict] = ()
    is_cause_known: bool = False
    has_timed_out: bool = False


class Explanation:
    def __init__(self, run: Run, fault: Fault, ended: Ended, judgement: Judgement, expectation: Expectation) -> None:
        self._run = run
        self._fault = fault
        self._ended = ended
        self._judgement = judgement
        self._verdict = judgement.verdict
        self._expectation = expectation
        # If klamm's help has completed the output, only the state before that shows what went wrong.
        was_helped = judgement.reason in (Reason.NEEDED_THE_STOP, Reason.NEEDED_THE_RESTART)
        self._seen = ended.unaided if was_helped else ended.final
        self._has_timed_out = self._seen.phase.end is WaitEnd.NO_PROGRESS
        self._difference = self._seen.difference
        self._wrong = self._wrong_values()
        self._records = self._affected_records()
        self._topics = _topics_of(self._records)
        self._to_topics = f"{counted(len(self._records), 'record')} to {self._topics}"
        self._has_options = bool(run.options.services)
        """False under pytest, which lacks options such as `--patience`."""

    def outcome(self) -> Outcome:
        traced = [] if self._wrong else self._records
        new_topics = {each.topic for each in self._difference.unknown}.difference(self._expectation.topics, [ROWS])
        advice = self._advice()
        return Outcome(
            fault=self._fault.name,
            verdict=self._verdict,
            action=f"klamm {self._fault.description}.",
            effect=" ".join([*self._exits(), self._effect(), *self._further_effects(), *self._doubts()]),
            advice=advice.text,
            is_cause_known=advice.is_cause_known,
            records=[as_json(record) for record in self._records[:_RECORDS_MAX]],
            output=self._output(),
            timeline=steps_of(self._run, self._verdict, traced, self._expectation),
            new_topics=sorted(new_topics),
            reason=self._judgement.reason,
            also=self._judgement.also,
            has_timed_out=self._has_timed_out,
        )

    def _wrong_values(self) -> list[WrongValue]:
        """Return the wrong last values, unless missing or repeated records explain the verdict."""
        match self._verdict:
            case Verdict.LOST if shortage(self._difference, self._fault) == 0:
                return self._difference.wrong_values("low")
            case Verdict.DUPLICATED | Verdict.READ_ABORTED if not self._difference.repeated:
                return self._difference.wrong_values("high")
            case Verdict.WRONG_VALUE:
                return self._difference.wrong_values("other")
        return []

    def _affected_records(self) -> Sequence[DecodedRecord]:
        if self._wrong:
            return [each.expected for each in self._wrong]
        match self._verdict:
            case Verdict.DUPLICATED:
                return self._difference.repeated
            case Verdict.READ_ABORTED:
                return self._difference.repeated + self._difference.unknown
            case Verdict.REORDERED:
                return self._difference.overtaken
        return self._difference.missing

    def _output(self) -> Sequence[str]:
        exits = self._run.processes.exits
        if self._judgement.reason is None and self._seen.check_output:
            return self._seen.check_output
        if exits:
            return exits[-1].lines
        return self._seen.last_output if self._verdict is Verdict.STUCK else []

    # -- the effect --

    def _exits(self) -> Iterator[str]:
        exits = self._run.processes.exits
        if not exits:
            return
        last = exits[-1]
        subject = f"The service {last.service}" if len(self._run.options.services) > 1 else "The application"
        count = sum(each.service == last.service for each in exits)
        exited = "exited" if count == 1 else f"exited {count} times"
        yield f"{subject} {exited} with {last.how}, and klamm restarted it."

    def _effect(self) -> str:
        if self._judgement.reason is not None:
            return self._halt(self._judgement.reason)
        if self._seen.check is not Check.NO_COMPLAINT:
            return "The application came to rest, but the command of --check failed."
        if self._wrong:
            return _wrong_value(self._wrong)
        match self._verdict:
            case Verdict.LOST:
                return self._loss()
            case Verdict.DUPLICATED:
                return f"The application wrote {self._to_topics} again."
            case Verdict.READ_ABORTED:
                return f"The application processed an aborted record, and wrote {self._to_topics} for it."
            case Verdict.REORDERED:
                return self._reordering()
            case Verdict.BLOCKED:
                return self._blocking()
            case Verdict.NOT_REACHED:
                return "The run did not reach the point of the fault."
        if self._verdict is Verdict.UNKNOWN or self._ended.facts.output.has_other_records:
            return self._unknown_output()
        if not self._ended.facts.can_see_output:
            return "The application kept running, but klamm has no output to compare."
        return "It then finished its work." if self._run.processes.exits else "The application finished its work."

    def _loss(self) -> str:
        if self._run.feed.attempts:
            return f"The application has acknowledged its input, but never wrote {self._to_topics}."
        if self._seen.phase.has_committed:
            return f"The application has moved past its input, but never wrote {self._to_topics}."
        return f"The application never wrote {self._to_topics}."

    def _reordering(self) -> str:
        records = self._ended.final.difference.overtaken
        what = f"{counted(len(records), 'record')} to {_topics_of(records)}"
        return f"The application wrote {what} after a newer record with the same key."

    def _blocking(self) -> str:
        return f"The application kept that connection open for {self._run.blocked_s:g} s, until klamm cut it."

    def _unknown_output(self) -> str:
        if self._ended.facts.output.may_be_merged:
            return (
                f"Each key in {self._topics} has the right last value, but some earlier values are missing. That is "
                "right for totals, and a loss for events."
            )
        if self._difference.unjudged:
            return f"klamm cannot tell whether records are missing in {', '.join(self._difference.unjudged)}."
        if self._records:
            if not self._difference.unknown:
                return f"The application did not write {self._to_topics}, but has accepted records that klamm added."
            others = _topics_of(self._difference.unknown)
            return f"The application did not write {self._to_topics}, but wrote records with other content to {others}."
        return "The application wrote other records than in the clean runs."

    def _halt(self, reason: Reason) -> str:
        feed = self._run.feed
        match reason:
            case Reason.KEEPS_EXITING:
                return self._standstill("It never got past that point")
            case Reason.INPUT_UNREAD:
                return self._standstill("The application stopped making progress")
            case Reason.NEEDED_THE_RESTART if self._records:
                return f"The application kept running, but did not write {self._to_topics} until klamm restarted it."
            case Reason.NEEDED_THE_RESTART:
                return "The application kept running, but did not finish its work until klamm restarted it."
            case Reason.NEEDED_THE_STOP:
                return "The application wrote a part of its output only when klamm stopped it."
            case Reason.HUNG_CALL:
                return f"The call for item {feed.hung_items[0]} hung, and then failed. No acknowledged item is missing."
            case Reason.INPUT_NOT_ACCEPTED if self._verdict is Verdict.STUCK:
                return "The application stopped acknowledging its input."
            case Reason.INPUT_NOT_ACCEPTED if feed.attempts:
                return "The application never acknowledged the last item."
            case Reason.STILL_DIVERTS:
                return "Even input from after the fault became dead letters, so the application may never recover."
            case Reason.CANNOT_RESTART if self._run.processes.exits:
                return "The application crashed, and its restart may have kept the old consumer's position."
            case Reason.TOO_EARLY:
                return "klamm stopped the application before it had finished its work."
        return "The test ended before the application had finished its work."

    def _standstill(self, text: str) -> str:
        if self._seen.lagging:
            text += f" in {partition_names(self._seen.lagging)}"
        if self._records:
            text += f", and did not write {self._to_topics}"
        return f"{text}."

    def _further_effects(self) -> Iterator[str]:
        facts = self._ended.facts
        has_hung = facts.help is Help.RESTART_FOR_FURTHER_INPUT and facts.unaided.end is WaitEnd.NO_PROGRESS
        if self._verdict is Verdict.LOST and has_hung:
            yield "Its further input came out only after klamm had restarted it."
        if self._verdict is Verdict.DUPLICATED and facts.help is Help.RESTART_FOR_EARLIER_INPUT:
            yield "Other records were missing until klamm restarted it."
        if Verdict.REORDERED in self._judgement.also:
            yield self._reordering()
        if Verdict.BLOCKED in self._judgement.also:
            yield self._blocking()

    def _doubts(self) -> Iterator[str]:
        """Yield what else could explain a failure, with the option that decides it."""
        if not self._has_options:
            return
        waited = f"klamm waited for {self._seen.waited_s:.0f} s."
        if self._has_timed_out and self._verdict in (Verdict.LOST, Verdict.STUCK, Verdict.UNFINISHED):
            yield f"{waited} The output may only be late: if a lease or a backoff lasts longer, raise --patience."
        elif self._verdict is Verdict.LOST and self._run.options.dependencies:
            yield f"{waited} If the application writes later than that, as from an outbox, raise --quiet."
        if self._verdict is Verdict.LOST and lacks_only_intermediate_values(self._difference, self._expectation):
            yield f"Each key has the right last value: if only that counts, pass --totals {self._records[0].topic}."

    # -- the advice --

    def _advice(self) -> Advice:
        if self._verdict in FINDINGS:
            investigation = Investigation(self._run, self._fault, self._ended, self._expectation)
            evidence = investigation.evidence(self._judgement, self._records, is_total=bool(self._wrong))
            return advice_for(self._verdict, evidence, self._run.behaviour)
        if self._verdict is Verdict.UNKNOWN and self._ended.facts.output.may_be_merged:
            topic = self._records[0].topic
            return Advice(f"Tell `klamm explore` which it is, with --totals {topic} or --events {topic}.")
        return Advice()


def _topics_of(records: Sequence[DecodedRecord]) -> str:
    return ", ".join(sorted({record.topic for record in records}))


def _wrong_value(wrong: Sequence[WrongValue]) -> str:
    expected, actual, direction = wrong[0]
    text = f"The last value of {shown(actual.key)} in {actual.topic} is {shown(actual.value)}, "
    text += f"not {shown(expected.value)}."
    if direction == "low":
        text += " An update is missing."
    elif direction == "high":
        text += " An update counts twice."
    if len(wrong) > 1:
        text += f" {len(wrong)} keys are wrong."
    return text
