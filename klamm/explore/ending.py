"""Finishes a run after its fault, and collects the facts from which `verdicts.py` judges it.

The input has three parts: the first comes before the fault, the later part after it, and the last part is kept for a
restart. A run ends in one or two phases. In each, klamm waits for the application, stops it, and compares its output
with the expected output:

1. Unaided: the application gets further input, and no help.
2. Restarted: klamm starts the application again, to see whether that brings the output that is still missing.
"""

from __future__ import annotations

from collections.abc import Collection, Sequence
from typing import TYPE_CHECKING, Final

from klamm.explore.decisive import sources_of
from klamm.explore.output_facts import brought_by_restart, has_further_output, output_facts, work_left
from klamm.explore.outputs import NO_DOUBTS, ROWS
from klamm.explore.verdicts import Addition, Check, Help, Input, Phase, RunFacts, Verdict, WaitEnd, judge_halt
from klamm.system import real_time
from klamm.tuples import NamedTuple

if TYPE_CHECKING:
    from klamm.explore.faults import Fault
    from klamm.explore.outputs import Difference, Doubts, Expectation, Output, RecordId
    from klamm.explore.run import Run
    from klamm.schemas.record_json import DecodedRecord

_LAST_WRITE_S: Final = 0.2
"""How long an application that has written and committed everything gets to write a duplicate."""
_FLOOD_FACTOR: Final = 1000
"""An application that writes a record for each unit of a huge quantity would fill the memory before it is `stuck`."""


class OutputParts(NamedTuple):
    """The expected records that the first part of the input causes, and those that need the last part."""

    first: Collection[RecordId] = ()
    last: Collection[RecordId] = ()


class PhaseResult(NamedTuple):
    """A phase, with the details for explaining it. `difference` is from after the stop."""

    phase: Phase
    difference: Difference
    waited_s: float = 0
    """How long the application had made no progress when klamm stopped it."""
    lagging: Sequence[tuple[str, int]] = ()
    last_output: Sequence[str] = ()
    """What the application had printed before the stop."""
    newest_item: str = ""
    has_written_at_stop: bool = False
    check: Check = Check.NO_COMPLAINT
    check_output: Sequence[str] = ()


class Ended(NamedTuple):
    """A run that is over. Without a restart, `final` is `unaided`."""

    facts: RunFacts
    unaided: PhaseResult
    final: PhaseResult
    was_interrupted: bool = False
    """Whether the fault has stopped or killed the application, or has made it exit."""
    last_start_ms: float = 0
    """When the application was last started, apart from the ending's own restart."""


class Ending:
    """Ends one run. Create it before the fault is injected."""

    def __init__(self, run: Run, expectation: Expectation, parts: OutputParts, fault: Fault) -> None:
        self._run = run
        self._expectation = expectation
        self._parts = parts
        self._fault = fault
        self._can_see_output = bool(expectation.topics or run.options.check)
        run.observer.measure_output = self._work_done
        if fault.adds_valid_records:
            run.observer.output_max = _FLOOD_FACTOR * (expectation.count + fault.odd_records)

    def carry_out(self, *, has_struck: bool) -> Ended:
        """Run the phases. `has_struck` is whether klamm has seen the fault take effect."""
        run = self._run
        run.judged_ms = real_time.time_ns() / 1e6
        # A fault in the log can cause a crash loop before klamm sees it take effect. No other fault can.
        has_caused_crash_loop = run.processes.is_crash_looping and self._fault.shifts_offsets
        if not has_struck and not has_caused_crash_loop:
            no_phase = PhaseResult(Phase(), self._difference())
            return Ended(RunFacts(has_struck=False), unaided=no_phase, final=no_phase)

        was_signalled = run.processes.was_signalled  # read before klamm itself stops the application
        if self._fault.expected is Verdict.LOST:
            run.observer.patience_s = 0
        self._send_further_input()
        unaided = self._wait_and_stop()
        last_start_ms = run.observer.started_ms
        restarted = None
        if self._needs_restart(unaided):
            run.restart()
            restarted = self._wait_and_stop()
        was_interrupted = was_signalled or bool(run.processes.exits)
        facts = self._facts(unaided, restarted)
        return Ended(facts, unaided, restarted or unaided, was_interrupted, last_start_ms)

    def _send_further_input(self) -> None:
        """Send input after the fault, so that a hang shows.

        If the fault has used up the later part, send the last part. Finding a hang matters more than having input
        left for the restart.
        """
        feed = self._run.feed
        if feed.has_later_part or self._fault.is_in_the_log:  # input already follows a fault in the log
            feed.write_later()
        else:
            feed.write_last()

    def _needs_restart(self, unaided: PhaseResult) -> bool:
        run = self._run
        if not run.processes.can_restart:
            return False
        verdict = judge_halt(unaided.phase, self._facts(unaided, None))
        if verdict is not None:
            return False
        if run.feed.has_last_part:
            return True
        # A job that has finished would only start from scratch, unless it has left input for its next start.
        may_resume = unaided.phase.end is not WaitEnd.FINISHED or run.observer.is_behind
        return unaided.phase.is_overdue and may_resume

    # -- one phase --

    def _wait_and_stop(self) -> PhaseResult:
        end = self._wait()
        if self._needs_more_input_to_tell():
            self._run.feed.write_last()
            end = self._wait()
        before_stop = self._observe(end)
        if end is WaitEnd.KEPT_CRASHING:
            return before_stop
        return self._stop_and_compare(before_stop)

    def _observe(self, end: WaitEnd) -> PhaseResult:
        """Record the application's state at the end of the wait."""
        observer = self._run.observer
        phase = Phase(end, self._input(), observer.has_unread_input)
        lagging = [(row["topic"], row["partition"]) for row in observer.positions if row["lag"]]
        return PhaseResult(
            phase=phase,
            difference=self._difference(),
            waited_s=observer.idle_s,
            lagging=lagging,
            last_output=self._run.processes.last_output(),
        )

    def _stop_and_compare(self, before_stop: PhaseResult) -> PhaseResult:
        """Stop the application, and complete the phase's result with its final output and the user's check."""
        run = self._run
        work_before_stop = self._work_left_in_topics()
        if run.observer.is_flooded:
            run.processes.kill()
        else:
            run.processes.stop(is_stalled=before_stop.phase.has_stalled and self._fault.expected is Verdict.STUCK)
        run.observer.look(is_final=True)
        rows = run.read_outside_output()
        difference = self._difference(rows, run.feed.doubts())

        phase = before_stop.phase
        is_all_stored = self._can_see_output and not self._difference(rows).outstanding
        if run.feed.lacks_one_item and is_all_stored:  # the application refuses that item as a repetition
            phase = phase._replace(input=Input.INCOMPLETE)
        check, check_output = self._check()
        is_overdue = self._check_shows_missing_output(check) or work_left(difference, self._fault) > 0
        phase = phase._replace(has_committed=run.observer.has_committed, is_overdue=is_overdue)

        accepted_items = [attempt.item for attempt in run.feed.attempts if not attempt.error]
        return before_stop._replace(
            phase=phase,
            difference=difference,
            has_written_at_stop=self._work_left_in_topics() < work_before_stop,
            newest_item=max(accepted_items, default=""),
            check=check,
            check_output=check_output,
        )

    def _check_shows_missing_output(self, check: Check) -> bool:
        """Return whether the user's check has failed, and a copy that the fault has added does not explain that."""
        is_due_to_a_copy = self._fault.adds_copies and self._run.observer.has_committed
        return check is Check.FAILED and not is_due_to_a_copy

    def _needs_more_input_to_tell(self) -> bool:
        """Return whether input is unread although no topic lacks output. A restart could hide a hang then."""
        run = self._run
        if not run.feed.has_last_part or run.processes.is_crash_looping:
            return False
        return run.observer.has_unread_input and self._work_left_in_topics() == 0

    def _wait(self) -> WaitEnd:
        run = self._run
        seems_done = run.until(self._seems_done)
        if run.processes.is_crash_looping:
            last_exit = run.processes.exits[-1]
            return WaitEnd.KEPT_CRASHING if last_exit.is_error else WaitEnd.KEPT_RETURNING
        if run.has_finished:
            return WaitEnd.FINISHED
        return WaitEnd.SEEMED_DONE if seems_done else WaitEnd.NO_PROGRESS

    def _seems_done(self) -> bool:
        """Guess whether waiting longer is useless. If a verdict would depend on this guess, the run is repeated."""
        run = self._run
        is_starting = bool(run.behaviour.inputs) and not run.observer.has_fetched
        if run.behaviour.is_batch:  # a job exits when it is done
            return False
        if is_starting or not run.feed.is_delivered:
            return False
        needed_s = self._needed_quiet_s()
        return needed_s is not None and run.observer.quiet_s >= needed_s

    def _needed_quiet_s(self) -> float | None:
        """Return how long the application must be quiet to seem done, or None if it clearly is not done."""
        run = self._run
        usual_s = run.behaviour.quiet_s(run.options)
        are_topics_complete = self._work_left_in_topics() == 0
        is_all_output_in_topics = self._can_see_output and not run.options.has_outside_output
        if self._fault.is_patient:  # recovery may take long, so only complete output ends the wait
            is_known_complete = is_all_output_in_topics and not self._difference().outstanding
            if not is_known_complete:
                return None
        if is_all_output_in_topics and are_topics_complete:
            return self._quiet_s_after_complete_output(usual_s)
        if run.behaviour.commits_promptly:  # the commits show how far the application is
            return usual_s if run.observer.has_committed else None
        if not self._can_see_output:  # only a crash can show, and a framework takes a few seconds to exit
            return max(usual_s, run.options.patience_s / 2)
        return usual_s if are_topics_complete else None

    def _quiet_s_after_complete_output(self, usual_s: float) -> float:
        run = self._run
        if run.observer.has_committed:
            return _LAST_WRITE_S
        if run.behaviour.commits_promptly and run.feed.has_last_part:
            return max(usual_s, run.behaviour.commit_interval_s)  # a restart before the commit causes duplicates
        return usual_s

    def _input(self) -> Input:
        if self._run.feed.is_refused:
            return Input.REFUSED
        return Input.ACCEPTED if self._run.feed.is_delivered else Input.INCOMPLETE

    def _check(self) -> tuple[Check, Sequence[str]]:
        """Run the user's check. Returns its result, and its last lines of output if it has failed."""
        command = self._run.failed_check()
        if command is None:
            return Check.NO_COMPLAINT, ()
        if command.output.lower().lstrip().startswith(Verdict.DUPLICATED):
            return Check.FOUND_DUPLICATES, command.last_lines()
        return Check.FAILED, command.last_lines()

    # -- the output --

    def _work_done(self, output: Output) -> int:
        """Count the expected records. Duplicates are no progress: an application can write one record forever."""
        return self._expectation.count - work_left(self._expectation.compare(output), self._fault)

    def _difference(self, rows: Sequence[DecodedRecord] | None = None, doubts: Doubts = NO_DOUBTS) -> Difference:
        """Compare the output with what the input so far should have caused.

        `rows` is the output outside Kafka. Without it, only the topics are compared.
        """
        output = {**self._run.observer.output, ROWS: rows or ()}
        difference = self._expectation.compare(output, doubts)
        if rows is None:
            expected_rows = {record for record in difference.outstanding if record.topic == ROWS}
            difference = difference.without(expected_rows)
        if self._run.feed.has_last_part:  # that part has not been sent yet
            difference = difference.without(self._parts.last)
        return difference

    def _work_left_in_topics(self) -> int:
        return work_left(self._difference(), self._fault)

    # -- the facts --

    def _may_be_overwritten(self, result: PhaseResult) -> bool:
        """Return whether overdue output may have been overwritten by the fault's altered copy of an input record."""
        has_read_all = result.phase.has_committed or not result.phase.has_unread_input
        return self._fault.addition is Addition.ALTERED_COPY and has_read_all

    def _help(self, unaided: PhaseResult, restarted: PhaseResult | None) -> Help:
        """Return what it took for the application to write its output: a restart, a stop or nothing."""
        if restarted is not None:
            by_restart = self._help_by_restart(unaided, restarted)
            if by_restart is not Help.NONE:
                return by_restart
        if unaided.has_written_at_stop and not self._run.behaviour.writes_at_stop:
            return Help.STOP
        return Help.NONE

    def _help_by_restart(self, unaided: PhaseResult, restarted: PhaseResult) -> Help:
        if self._may_be_overwritten(unaided):
            return Help.NONE
        if brought := brought_by_restart(unaided.difference, restarted.difference):
            if has_further_output(brought, self._expectation, self._parts.first, unaided.newest_item):
                return Help.RESTART_FOR_FURTHER_INPUT
            return Help.RESTART_FOR_EARLIER_INPUT
        if unaided.phase.is_overdue and not restarted.phase.is_overdue:  # for example, by the user's check
            return Help.RESTART_FOR_FURTHER_INPUT
        return Help.NONE

    def _facts(self, unaided: PhaseResult, restarted: PhaseResult | None) -> RunFacts:
        run = self._run
        final = restarted or unaided
        inputs = run.observer.input_records()
        output = output_facts(final.difference, self._expectation, self._fault, inputs)
        diverted = sources_of(final.difference.missing, inputs) if output.is_diverted else []
        return RunFacts(
            unaided=unaided.phase,
            restarted=None if restarted is None else restarted.phase,
            help=self._help(unaided, restarted),
            output=output._replace(check=final.check),
            has_crashed=bool(run.processes.exits),
            was_blocked=run.blocked_s > 0,
            has_hung_call=bool(run.feed.hung_items),
            diverts_further_input=any(each.timestamp >= int(run.judged_ms) for each in diverted),
            can_see_output=self._can_see_output,
            can_restart=run.processes.can_restart,
            can_blame=run.processes.can_blame,
            ends_with_odd_record=run.feed.ends_with_odd_record,
        )
