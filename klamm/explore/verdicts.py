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
        run.progress = lambda output: expectation.count - len(expectation.compare(output).missing)

    def verdict(self, *, has_struck: bool) -> Verdict:
        """Write the remaining input, wait for the application, stop it, and judge its output."""
        run = self._run
        if not has_struck and not run.is_crash_looping:
            return Verdict(NOT_REACHED, self._difference())
        run.write_later()
        if not run.until(self._is_at_rest) and not run.has_finished:
            only_lag_tells = self._behaviour.committed and (run.options.check or not self._expectation.topics)
            if run.is_crash_looping or self._shortage() or only_lag_tells:
                return Verdict(STUCK, self._difference())
        has_finished = run.has_finished
        run.stop()
        run.look()
        if self._shortage() and not has_finished:  # it may keep unsent records on disk
            run.start()
            run.until(lambda: self._is_at_rest() and run.quiet_s >= self._quiet_s)
            run.stop()
            run.look()
        difference = self._difference()
        name = by_output(difference, self._expectation, self._fault, has_crashed=bool(run.crashes))
        return self._by_check() or Verdict(name, difference)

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


def shortage(difference: Difference, fault: Fault) -> int:
    """Count the missing records that no unknown record can stand for."""
    return max(len(difference.missing) - max(len(difference.unknown) - fault.odd_records, 0), 0)


def by_output(difference: Difference, expectation: Expectation, fault: Fault, *, has_crashed: bool) -> str:
    """Return the verdict of a run in which the application has passed all its input."""
    missing, repeated, unknown = difference
    is_diverted = any(record.topic not in expectation.topics for record in unknown)
    if shortage(difference, fault):  # one dead letter may stand for several outputs
        return UNKNOWN if is_diverted and not fault.odd_records else LOST
    if fault.kind == "aborted-record" and (repeated or unknown):
        return READ_ABORTED
    if repeated and not fault.odd_records:
        return DUPLICATED
    if has_crashed:
        return CRASHED
    return UNKNOWN if missing and not is_diverted else PASSED
