"""Lets a run with a fault come to rest, and gives the verdict.

False alarms would make the search useless, so `lost` does not depend on timing: the application must have passed all
its input, and must have been stopped without writing the missing records. It is also restarted once, unless it has
finished by itself and has no unread input.
"""

from __future__ import annotations

from collections import Counter
from typing import TYPE_CHECKING, Final

from klamm.tuples import NamedTuple

if TYPE_CHECKING:
    from klamm.explore.behaviour import Behaviour
    from klamm.explore.faults import Fault
    from klamm.explore.outputs import Difference, Expectation
    from klamm.explore.run import Run

LOST, STUCK, CRASHED, DUPLICATED, READ_ABORTED = "lost", "stuck", "crashed", "duplicated", "read_aborted"
FINDINGS: Final = (LOST, STUCK, READ_ABORTED, DUPLICATED, CRASHED)
"""The verdicts that are reported, worst first."""
PASSED, UNKNOWN, UNCONFIRMED, NOT_REACHED = "passed", "unknown", "unconfirmed", "not_reached"
UNFINISHED: Final = "unfinished"
"""Under pytest: the test has ended before the application had finished its work, so klamm cannot judge."""


class Verdict(NamedTuple):
    """The outcome of a run. `check_output` has the last lines of a `--check` command that has failed."""

    name: str
    difference: Difference
    check_output: list[str] = []


class Judge:
    """Judges one run. Create it before the fault strikes."""

    def __init__(self, run: Run, behaviour: Behaviour, expectation: Expectation, fault: Fault) -> None:
        self._run, self._behaviour, self._expectation, self._fault = run, behaviour, expectation, fault
        self._quiet_s = max(run.options.quiet_s, 2 * behaviour.pause_s)
        run.progress = lambda output: expectation.count - shortage(expectation.compare(output), fault)

    def verdict(self, *, has_struck: bool) -> Verdict:
        """Write the remaining input, wait for the application, stop it, and judge its output."""
        run = self._run
        if not has_struck and not run.is_crash_looping:
            return Verdict(NOT_REACHED, self._difference())
        run.write_later()
        has_rested = run.until(self._is_at_rest) or run.has_finished
        if run.is_crash_looping and run.crashes[-1].result != 0:
            return Verdict(STUCK, self._difference())
        has_finished = run.has_finished
        verdict = self._after_a_stop()  # it may write or commit a partial batch only when it stops
        is_short = verdict.name == LOST or bool(self._shortage())
        if not has_rested:
            only_lag_tells = run.is_crash_looping or not (run.options.check or self._expectation.topics)
            if is_short or (only_lag_tells and self._behaviour.commits_promptly and self._is_behind()):
                return Verdict(STUCK, verdict.difference)
        elif is_short and (not has_finished or self._is_behind()):  # it may have left work for its next start
            run.start()
            run.until(lambda: self._is_at_rest() and run.quiet_s >= self._quiet_s)
            return self._after_a_stop()
        return verdict

    def _after_a_stop(self) -> Verdict:
        """Stop the application, and judge what it has written."""
        run = self._run
        run.stop()
        run.look()
        difference = self._difference()
        name = by_output(difference, self._expectation, self._fault, has_crashed=bool(run.crashes))
        return self._by_check() or Verdict(name, difference)

    def _is_behind(self) -> bool:
        return bool(self._behaviour.committed) and self._run.unread(self._behaviour.committed) != []

    def _difference(self) -> Difference:
        return self._expectation.compare(self._run.output)

    def _shortage(self) -> int:
        return shortage(self._difference(), self._fault)

    def _is_at_rest(self) -> bool:
        run, behaviour = self._run, self._behaviour
        if behaviour.is_batch or (behaviour.inputs and not run.has_fetched):
            return False
        is_complete = bool(self._expectation.topics) and not self._shortage() and run.options.check is None
        if is_complete and run.quiet_s >= self._quiet_s:
            return True
        if not behaviour.commits_promptly:  # nothing shows how far it has come
            return run.quiet_s >= max(self._quiet_s, run.options.patience_s / 2)
        return run.quiet_s >= (0.2 if is_complete else self._quiet_s) and not self._is_behind()

    def _by_check(self) -> Verdict | None:
        """Return the verdict of a `--check` command that fails. It can print `duplicated` as its first word."""
        if (line := self._run.options.check) is None or not (
            check := self._run.launcher.run_shell("--check", line)
        ).error:
            return None
        is_duplicate = check.output.lower().lstrip().startswith(DUPLICATED)
        name = READ_ABORTED if self._fault.kind == "aborted-record" else DUPLICATED if is_duplicate else LOST
        return Verdict(name, self._difference(), check.last_lines())


def shortage(difference: Difference, fault: Fault) -> int:
    """Count the missing records that no unknown record can stand for.

    An unknown record stands for a missing one in its own topic: for example, it names an input offset that an odd
    record has shifted. In another topic it is a dead letter, which may be that of an odd record.
    """
    missing, _, unknown, reworded = difference
    by_topic = Counter(each.topic for each in missing) - Counter(each.topic for each in unknown)
    overall = len(missing) - max(len(unknown) - fault.odd_records, 0)
    return max(min(by_topic.total(), overall, len(missing) - reworded), 0)


def by_output(difference: Difference, expectation: Expectation, fault: Fault, *, has_crashed: bool) -> str:
    """Return the verdict of a run in which the application has passed all its input."""
    missing, repeated, unknown, _ = difference
    is_diverted = any(record.topic not in expectation.topics for record in unknown)
    if shortage(difference, fault):  # one dead letter may stand for several outputs
        return UNKNOWN if is_diverted and not fault.odd_records else LOST
    if fault.kind == "aborted-record" and len(repeated) + len(unknown) > len(missing):
        return READ_ABORTED
    if repeated and not fault.odd_records:
        return DUPLICATED
    if has_crashed:
        return CRASHED
    return UNKNOWN if missing and not is_diverted else PASSED
