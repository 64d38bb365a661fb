"""Lets a run with a fault come to rest, and collects the facts for the judge."""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from klamm.explore.output_facts import output_facts, shortage
from klamm.explore.outputs import ROWS, Doubts
from klamm.explore.verdicts import Check, OutputFacts, RunFacts, Verdict, judge, judge_output
from klamm.system import real_time
from klamm.tuples import NamedTuple

if TYPE_CHECKING:
    from klamm.explore.behaviour import Behaviour
    from klamm.explore.faults import Fault
    from klamm.explore.outputs import Difference, Expectation
    from klamm.explore.run import Run
    from klamm.schemas.record_json import DecodedRecord

_LAST_WRITE_S: Final = 0.2
"""How long an application that has written and committed everything gets to write a duplicate."""


class Result(NamedTuple):
    """The outcome of a run.

    `check_output` has the last lines of a `--check` command that has failed. `former_name` is the verdict that klamm
    0.2 gave, if that was another one. Accept files may still have it.
    """

    name: str
    difference: Difference
    check_output: list[str] | None = None
    former_name: str = ""


class Ending:
    """Ends one run. Create it before the fault strikes."""

    def __init__(self, run: Run, behaviour: Behaviour, expectation: Expectation, fault: Fault) -> None:
        self._run, self._behaviour, self._expectation, self._fault = run, behaviour, expectation, fault
        self._quiet_s = behaviour.quiet_s(run.options)
        self._rows: list[DecodedRecord] = []
        # Duplicates are no progress: an application can write the same record forever.
        run.progress = lambda output: expectation.count - self._work_left(expectation.compare(output))

        self._check_output: list[str] | None = None

    def verdict(self, *, has_struck: bool) -> Result:
        facts = self._facts(has_struck=has_struck)
        verdict = judge(facts)
        former_name = Verdict.LOST if verdict is Verdict.STUCK and facts.stops_fetching_after_restart else ""
        check_output = self._check_output if verdict is judge_output(facts.output) else None
        return Result(verdict, self._difference(self._run.doubts()), check_output, former_name)

    def _facts(self, *, has_struck: bool) -> RunFacts:
        run = self._run
        run.judged_ms = real_time.time_ns() / 1e6
        if not has_struck and not (run.is_crash_looping and self._fault.shifts_offsets):
            return RunFacts(has_struck=False)
        run.write_later()
        has_rested = run.until(self._is_at_rest) or run.has_finished
        if run.is_crash_looping and run.exits[-1].is_error:
            return RunFacts(keeps_crashing=True)
        has_finished = run.has_finished
        facts = RunFacts(has_rested=has_rested, has_input=run.has_input, refuses_input=run.refuses_input)
        output = self._after_a_stop()
        has_output = bool(run.options.check or self._expectation.topics)
        is_check_unclear = output.has_aborted_input and output.check is not Check.NO_COMPLAINT
        facts = facts._replace(
            output=output,
            has_work_left=judge_output(output) is Verdict.LOST or self._work_left(self._difference(run.doubts())) > 0,
            lags=self._lags(),
            only_lag_tells=run.is_crash_looping or not has_output or is_check_unclear,
            can_tell_stuck=run.can_tell_stuck,
            ends_with_odd_record=run.ends_with_odd_record,
            lacks_a_restart=not run.can_restart and (run.is_behind or not self._behaviour.committed),
            has_hung_call=bool(run.hung_items),
        )
        may_resume = run.can_restart and (not has_finished or run.is_behind)
        if not (facts.has_input and has_rested and facts.has_work_left and may_resume):
            return facts
        run.start()
        run.until(lambda: self._is_at_rest() and run.quiet_s >= self._quiet_s)
        has_finished = run.has_finished
        output = self._after_a_stop()
        return facts._replace(output=output, stops_fetching_after_restart=not has_finished and run.has_unfetched_input)

    def _after_a_stop(self) -> OutputFacts:
        run = self._run
        run.stop()
        run.look()
        self._rows = [*run.read_outside_output()]
        facts = output_facts(self._difference(run.doubts()), self._expectation, self._fault, self._inputs())
        self._check_output = None
        if check := run.failed_check():
            self._check_output = check.last_lines()
            is_duplicate = check.output.lower().lstrip().startswith(Verdict.DUPLICATED)
            facts = facts._replace(check=Check.FOUND_DUPLICATES if is_duplicate else Check.FAILED)
        return facts._replace(has_crashed=bool(run.exits))

    def _inputs(self) -> list[DecodedRecord]:
        return [record for topic in self._behaviour.inputs for record in self._run.records_of(topic)]

    def _lags(self) -> bool:
        return self._behaviour.commits_promptly and self._run.is_behind

    def _difference(self, doubts: Doubts | None = None) -> Difference:
        return self._expectation.compare({**self._run.output, ROWS: self._rows}, doubts or Doubts())

    def _work_left(self, difference: Difference) -> int:
        """Count the records and totals that further work could still put right."""
        return shortage(difference, self._fault) + len(difference.wrong_values("low", "other"))

    def _is_at_rest(self) -> bool:
        run, behaviour = self._run, self._behaviour
        if behaviour.is_batch:  # it shows the end of its work by exiting
            return False
        if not run.has_input or (behaviour.inputs and not run.has_fetched):  # it is silent because it is starting
            return False
        # klamm sees the output outside Kafka only after a stop, so it cannot know yet whether that is complete.
        is_visible = bool(self._expectation.topics) and not run.options.has_outside_output
        is_complete = is_visible and not self._work_left(self._difference())
        if is_complete and run.quiet_s >= self._quiet_s:  # there is no need to wait for its next automatic commit
            return True
        if not behaviour.commits_promptly:
            # Nothing shows how far it has come. Half the patience is longer than the usual backoff of a retry, and
            # ends before the run counts as stuck.
            return run.quiet_s >= max(self._quiet_s, run.options.patience_s / 2)
        return run.quiet_s >= (_LAST_WRITE_S if is_complete else self._quiet_s) and not run.is_behind
