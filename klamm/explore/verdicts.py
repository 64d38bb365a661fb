"""The judge: lets a run with a fault come to rest, and gives the verdict. The command and pytest both use it.

False alarms would make the search useless, so `lost` does not depend on timing: the application must have passed all
its input, and must have been stopped without writing the missing records. It is also restarted once, unless it has
finished by itself and has no unread input.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Callable, Sequence
from typing import TYPE_CHECKING, Final

from klamm.explore.dead_letters import are_all_kept
from klamm.explore.outputs import ROWS, Doubts
from klamm.system import real_time
from klamm.tuples import NamedTuple

if TYPE_CHECKING:
    from klamm.explore.behaviour import Behaviour
    from klamm.explore.faults import Fault
    from klamm.explore.outputs import Difference, Expectation
    from klamm.explore.run import Run
    from klamm.schemas.record_json import DecodedRecord

LOST, STUCK, CRASHED, DUPLICATED, READ_ABORTED = "lost", "stuck", "crashed", "duplicated", "read_aborted"
WRONG_VALUE: Final = "wrong_value"
"""A key's last value is wrong, but klamm cannot tell whether an update is missing or counts twice."""
FINDINGS: Final = (LOST, STUCK, READ_ABORTED, DUPLICATED, WRONG_VALUE, CRASHED)
"""The verdicts that are reported, worst first."""
FAILURES: Final = (LOST, STUCK)
"""The verdicts that no application may have. At-least-once processing allows the others."""
PASSED, UNKNOWN, UNCONFIRMED, NOT_REACHED = "passed", "unknown", "unconfirmed", "not_reached"
UNFINISHED: Final = "unfinished"
"""The application has not got all its input, or its test has ended too early, so klamm cannot judge."""

_LAST_WRITE_S: Final = 0.2
"""How long an application that has written and committed everything gets to write a duplicate."""


class Verdict(NamedTuple):
    """The outcome of a run.

    `check_output` has the last lines of a `--check` command that has failed. `former_name` is the verdict that klamm
    0.2 gave, if that was another one. Accept files may still have it.
    """

    name: str
    difference: Difference
    check_output: list[str] | None = None
    former_name: str = ""


class Judge:
    """Judges one run. Create it before the fault strikes."""

    def __init__(self, run: Run, behaviour: Behaviour, expectation: Expectation, fault: Fault) -> None:
        self._run, self._behaviour, self._expectation, self._fault = run, behaviour, expectation, fault
        self._quiet_s = behaviour.quiet_s(run.options)
        self._rows: list[DecodedRecord] = []
        # Duplicates are no progress: an application can write the same record forever.
        run.progress = lambda output: expectation.count - self._work_left(expectation.compare(output))

    def verdict(self, *, has_struck: bool) -> Verdict:
        """Write the remaining input, wait for the application, stop it, and judge its output."""
        run = self._run
        run.judged_ms = real_time.time_ns() / 1e6
        # A fault in the log can cause a crash loop before klamm has seen it strike. Any other fault cannot be to blame.
        if not has_struck and not (run.is_crash_looping and self._fault.shifts_offsets):
            return Verdict(NOT_REACHED, self._difference())
        run.write_later()  # this shows whether the application still works
        has_rested = run.until(self._is_at_rest) or run.has_finished
        if run.is_crash_looping and run.exits[-1].is_error:  # status 0 may mean that it has nothing left to do
            return Verdict(STUCK, self._difference())
        has_finished, has_input, refuses_input = run.has_finished, run.has_input, run.refuses_input
        verdict = self._after_a_stop()  # it may write or commit a partial batch only when it stops
        is_short = verdict.name == LOST or bool(self._work_left(verdict.difference))
        if not has_input:
            # The output is bound to be short, so only other signs count: the service keeps failing its callers, or a
            # test waits in vain while the application leaves records unread.
            is_stuck = refuses_input or (not has_rested and self._lag_means_stuck and self._lags())
            return Verdict(STUCK if is_stuck else UNFINISHED, verdict.difference)
        if not has_rested:
            # If all output is there, an unread marker or odd record does no harm. Without output, only the lag tells.
            only_lag_tells = run.is_crash_looping or not (run.options.check or self._expectation.topics)
            # A check that fails after an abort does not show whether the application has read too much or too little.
            only_lag_tells |= verdict.name == READ_ABORTED and verdict.check_output is not None
            if is_short or (only_lag_tells and self._lags()):
                is_stuck = run.can_tell_stuck if is_short else self._lag_means_stuck
                return Verdict(STUCK if is_stuck else UNFINISHED, verdict.difference)
        elif is_short and not run.can_restart:
            # Only commits can show that the missing records would not come after a restart.
            if run.is_behind or not self._behaviour.committed:
                return Verdict(UNFINISHED, verdict.difference)
        elif is_short and (not has_finished or run.is_behind):  # it may have left work for its next start
            run.start()
            run.until(lambda: self._is_at_rest() and run.quiet_s >= self._quiet_s)
            has_finished, verdict = run.has_finished, self._after_a_stop()
            # An application that commits rarely seems at rest when it hangs. Nothing is lost while it is still unread.
            if verdict.name == LOST and not has_finished and run.can_tell_stuck and run.has_unfetched_input:
                return Verdict(STUCK, verdict.difference, former_name=LOST)
        # klamm cannot tell a deadlock from a slow machine, so a call that has hung is a gap and no finding.
        return verdict._replace(name=UNFINISHED) if verdict.name == PASSED and run.hung_items else verdict

    def _after_a_stop(self) -> Verdict:
        """Stop the application, and judge what it has written."""
        run = self._run
        run.stop()
        run.look()
        self._rows = [*run.read_outside_output()]
        difference = self._difference(run.doubts())
        if check := run.failed_check():  # the user's check knows better than the comparison
            # The check cannot know the fault. If it fails after an abort, the aborted record is the likely cause.
            is_duplicate = check.output.lower().lstrip().startswith(DUPLICATED)
            name = READ_ABORTED if self._fault.is_abort else DUPLICATED if is_duplicate else LOST
            return Verdict(name, difference, check.last_lines())
        name = by_output(difference, self._expectation, self._fault, self._inputs, has_crashed=bool(run.exits))
        return Verdict(name, difference)

    def _inputs(self) -> list[DecodedRecord]:
        return [record for topic in self._behaviour.inputs for record in self._run.records_of(topic)]

    @property
    def _lag_means_stuck(self) -> bool:
        """Whether unread input alone shows that the application is stuck."""
        return self._run.can_tell_stuck and not self._run.ends_with_odd_record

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


def shortage(difference: Difference, fault: Fault) -> int:
    """Count the missing records that no unknown record can stand for.

    An unknown record stands for a missing one in its own topic: for example, it names an input offset that an odd
    record has shifted. In another topic it is a dead letter, which may be that of an odd record. And a record is not
    missing if its content is in a larger batch.
    """
    missing, unknown = difference.missing, difference.unknown
    by_topic = Counter(each.topic for each in missing) - Counter(each.topic for each in unknown)
    overall = len(missing) - max(len(unknown) - fault.odd_records, 0)
    return max(min(by_topic.total(), overall, len(missing) - difference.reworded), 0)


def by_output(
    difference: Difference,
    expectation: Expectation,
    fault: Fault,
    read_inputs: Callable[[], Sequence[DecodedRecord]],
    *,
    has_crashed: bool,
) -> str:
    """Return the verdict of a run in which the application has passed all its input."""
    missing, repeated, unknown = difference.missing, difference.repeated, difference.unknown
    # A record in a topic that the clean runs lack is a dead letter: the application has kept what it could not process.
    is_diverted = any(record.topic not in expectation.topics for record in unknown) and not fault.odd_records
    if shortage(difference, fault) or difference.wrong_values("low"):
        return UNKNOWN if is_diverted else LOST  # one dead letter may stand for several outputs
    # A number that is too high may be an offset that the fault has shifted. In merged updates it is a total.
    high = [
        e for e in difference.wrong_values("high") if not fault.shifts_offsets or expectation.may_merge(e.actual.topic)
    ]
    # Output for the copy in an aborted transaction is surplus, whether or not it equals that for the original.
    if fault.is_abort and (high or len(repeated) + len(unknown) > len(missing)):
        return READ_ABORTED
    # The output for an odd record may look like that of another, such as an empty result.
    if (repeated or high) and not fault.odd_records:
        return DUPLICATED
    if is_diverted and missing and not are_all_kept(difference, expectation, read_inputs()):
        return UNKNOWN  # an alert in a new topic is no dead letter, because it does not keep the record
    if difference.wrong_values("other"):
        return UNKNOWN if is_diverted or fault.odd_records else WRONG_VALUE
    if has_crashed:
        return CRASHED
    # Other records stand in place of the missing ones. They may be right or wrong.
    has_dead_letters = any(record.topic not in expectation.topics for record in unknown)
    if not fault.odd_records and len(unknown) > len(missing) and not has_dead_letters:  # such as a repeated total
        return UNKNOWN
    return UNKNOWN if (missing and not has_dead_letters) or difference.unjudged else PASSED
