"""Lets a run with a fault come to rest, and gives the verdict.

False alarms would make the search useless, so `lost` does not depend on timing: the application must have passed all
its input, and must have been stopped and restarted without writing the missing records.
"""

from __future__ import annotations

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
PASSED, UNKNOWN, NOT_REACHED = "passed", "unknown", "not_reached"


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
        run.progress = lambda output: expectation.count - len(expectation.compare(output).missing)

    def verdict(self, *, has_struck: bool) -> Verdict:
        """Write the remaining input, wait for the application, stop it, and judge its output."""
        run = self._run
        if not has_struck and not run.is_crash_looping:
            return Verdict(NOT_REACHED, self._difference())
        run.write_later()
        if not run.until(self._is_at_rest) and not run.has_finished:
            if self._shortage() or (self._behaviour.committed and not self._expectation.topics):
                return Verdict(STUCK, self._difference())
            if run.is_crash_looping:  # the fault's record has no output, but it blocks whatever comes next
                return Verdict(STUCK, self._difference())
        has_finished = run.has_finished
        run.stop()
        run.look()
        if self._shortage() and not has_finished:  # it may keep unsent records on disk
            run.start()
            run.until(lambda: self._is_at_rest() and run.quiet_s >= self._quiet_s)
            run.stop()
            run.look()
        return self._by_check() or Verdict(self._by_output(), self._difference())

    def _difference(self) -> Difference:
        return self._expectation.compare(self._run.output)

    def _shortage(self) -> int:
        """Count the missing records that no unknown record can stand for."""
        missing, _, unknown = self._difference()
        return max(len(missing) - max(len(unknown) - self._fault.odd_records, 0), 0)

    def _is_at_rest(self) -> bool:
        run, behaviour = self._run, self._behaviour
        if behaviour.is_batch or (behaviour.inputs and not run.has_fetched):
            return False
        is_complete = bool(self._expectation.topics) and not self._shortage() and run.options.check is None
        if is_complete and run.quiet_s >= self._quiet_s:
            return True
        if not behaviour.committed:  # nothing shows how far it has come
            return run.quiet_s >= max(self._quiet_s, run.options.patience_s / 2)
        return run.quiet_s >= (0.2 if is_complete else self._quiet_s) and run.unread(behaviour.committed) == []

    def _by_check(self) -> Verdict | None:
        """Return the verdict of a `--check` command that fails. It can print `duplicated` as its first word."""
        if (line := self._run.options.check) is None or not (
            check := self._run.launcher.run_shell("--check", line)
        ).error:
            return None
        is_duplicate = check.output.lower().lstrip().startswith(DUPLICATED)
        name = READ_ABORTED if self._fault.kind == "aborted-record" else DUPLICATED if is_duplicate else LOST
        return Verdict(name, self._difference(), check.last_lines())

    def _by_output(self) -> str:
        missing, repeated, unknown = self._difference()
        is_diverted = any(record.topic not in self._expectation.topics for record in unknown)
        if self._shortage():  # one dead letter may stand for several outputs
            return UNKNOWN if is_diverted and not self._fault.odd_records else LOST
        if self._fault.kind == "aborted-record" and (repeated or unknown):
            return READ_ABORTED
        if repeated and not self._fault.odd_records:
            return DUPLICATED
        if self._run.crashes:
            return CRASHED
        return UNKNOWN if missing and not is_diverted else PASSED
