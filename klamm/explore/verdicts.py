"""The judge: a pure function from the facts of a run to its verdict. Begin with `judge`.

`ending.py` collects the facts. After the fault, a run has up to two phases:

1. The *unaided* phase. klamm sends further input, waits, notes what it sees, and only then stops the application.
2. The *restarted* phase. klamm starts the application again, sends the last input, waits, and stops it. It is left
   out if the application has halted, or if no input is left and no output is overdue.

Output is *overdue* if its input has been sent and the clean runs have it, but this run does not.
"""

from __future__ import annotations

from enum import Enum, StrEnum, auto
from typing import Final

from klamm.tuples import NamedTuple


class Verdict(StrEnum):
    LOST = auto()
    STUCK = auto()
    READ_ABORTED = auto()
    DUPLICATED = auto()
    WRONG_VALUE = auto()
    """A key's last value is wrong, but klamm cannot tell whether an update is missing or counts twice."""
    REORDERED = auto()
    BLOCKED = auto()
    """The application has waited for a silent dependency until klamm cut the connection."""
    CRASHED = auto()
    PASSED = auto()
    UNKNOWN = auto()
    """klamm cannot tell whether the output is right."""
    UNFINISHED = auto()
    """klamm cannot tell whether the application would have finished its work by itself."""
    NOT_REACHED = auto()
    UNCONFIRMED = auto()
    """Two runs have different verdicts. The search gives this verdict, and not the judge."""


FAILURES: Final = (Verdict.LOST, Verdict.STUCK)
"""The verdicts that no application may have."""
NOT_EXACTLY_ONCE: Final = (Verdict.READ_ABORTED, Verdict.DUPLICATED, Verdict.WRONG_VALUE)
FINDINGS: Final = (*FAILURES, *NOT_EXACTLY_ONCE, Verdict.REORDERED, Verdict.BLOCKED, Verdict.CRASHED)
"""The verdicts that are reported, worst first."""


class Reason(Enum):
    """Why a run is `stuck` or `unfinished`."""

    KEEPS_EXITING = auto()
    INPUT_NOT_ACCEPTED = auto()
    INPUT_UNREAD = auto()
    NEEDED_THE_STOP = auto()
    NEEDED_THE_RESTART = auto()
    CANNOT_RESTART = auto()
    HUNG_CALL = auto()
    STILL_DIVERTS = auto()
    TOO_EARLY = auto()
    """klamm has not waited long enough to tell. The search repeats the run, and waits for `--patience`."""


class Judgement(NamedTuple):
    """`also` has the run's further findings, such as a crash beside a loss."""

    verdict: Verdict
    reason: Reason | None = None
    also: tuple[Verdict, ...] = ()


# -- the facts --


class WaitEnd(Enum):
    """Why klamm has stopped waiting in a phase."""

    SEEMED_DONE = auto()
    """The application was quiet, and had committed its input or written all output that klamm can see."""
    NO_PROGRESS = auto()
    """The application made no progress for `--patience`."""
    FINISHED = auto()
    """The application is a job, and has exited as in the clean runs."""
    KEPT_CRASHING = auto()
    """The application exited three times without progress, the last time with an error."""
    KEPT_RETURNING = auto()
    """The application exited three times without progress, the last time with status 0."""


class Input(Enum):
    ACCEPTED = auto()
    INCOMPLETE = auto()
    """One item is not acknowledged, or a test has not written all its input."""
    REFUSED = auto()
    """The application keeps failing several items, or the last one. It may rightly refuse a repeated item."""


class Phase(NamedTuple):
    end: WaitEnd = WaitEnd.SEEMED_DONE
    input: Input = Input.ACCEPTED
    has_unread_input: bool = False
    """Whether the commits or fetches before the stop show that the application has not got to the end of its input."""
    has_committed: bool = False
    """Whether the commits after the stop show that the application has passed all its input."""
    is_overdue: bool = False
    """Whether output is overdue after the stop."""

    @property
    def has_stalled(self) -> bool:
        return self.end is WaitEnd.NO_PROGRESS and self.has_unread_input


class Help(Enum):
    """The overdue output that has come only through klamm's own action. If several apply, the last one counts."""

    NONE = auto()
    STOP = auto()
    """The first stop has brought output, although the application writes nothing at the stop of a clean run."""
    RESTART_FOR_EARLIER_INPUT = auto()
    """The further input has come out unaided, but some earlier input only after the restart."""
    RESTART_FOR_FURTHER_INPUT = auto()
    """Input that was sent after the fault has come out only after the restart."""


class Check(Enum):
    """The result of the user's `--check` command."""

    NO_COMPLAINT = auto()
    FAILED = auto()
    FOUND_DUPLICATES = auto()


class Addition(Enum):
    """What the fault has added to the input."""

    NOTHING = auto()
    UNREADABLE_RECORD = auto()
    ABORTED_COPY = auto()
    ALTERED_COPY = auto()
    """A copy of a record with an odd or missing field."""


class OutputFacts(NamedTuple):
    """How the final output differs from that of the clean runs."""

    addition: Addition = Addition.NOTHING
    check: Check = Check.NO_COMPLAINT
    is_short: bool = False
    """Whether a total is too low, or records are missing and no others stand in their place."""
    may_be_merged: bool = False
    """Whether all missing records may be intermediate totals, of keys whose last total is right.

    This is False if the records identify their input, or with `--totals` or `--events`.
    """
    has_repeats: bool = False
    """Whether a record is repeated, or a total is too high."""
    has_surplus: bool = False
    """Whether there are more records than expected, or a total is too high."""
    has_wrong_value: bool = False
    """Whether a key's last value is wrong, but not clearly too low or too high."""
    is_diverted: bool = False
    """Whether ordinary input has led to records in a new topic, such as dead letters."""
    lacks_dead_letters: bool = False
    """Whether records in a new topic stand in place of missing ones, but do not keep their content."""
    has_other_records: bool = False
    """Whether a usual topic has records that klamm cannot match with expected ones, or cannot be compared at all."""
    is_reordered: bool = False
    """Whether the records of a key first appear in another order."""


class RunFacts(NamedTuple):
    has_struck: bool = True
    """Whether the run has reached the point of the fault."""
    unaided: Phase = Phase()
    restarted: Phase | None = None
    help: Help = Help.NONE
    output: OutputFacts = OutputFacts()
    has_crashed: bool = False
    """Whether the application has exited unasked, other than at a job's normal end. klamm has started it again."""
    was_blocked: bool = False
    """Whether the application has waited for a silent dependency for all of `--patience`."""
    has_hung_call: bool = False
    """Whether one of several concurrent calls of `--input` has failed only after a long time."""
    diverts_further_input: bool = False
    """Whether input that was sent after the fault has become a dead letter."""
    can_see_output: bool = True
    """Whether any output or check could show that work is left undone."""
    can_restart: bool = True
    """False for some applications in tests, such as a task in the test's event loop."""
    can_blame: bool = True
    """False if a test, for example with its own fault rules, may be what holds the application up."""
    ends_with_odd_record: bool = False
    """Whether no input follows the fault's record. An application that skips that record may never commit it."""


# -- the rules --


def judge(run: RunFacts) -> Judgement:
    if not run.has_struck:
        return Judgement(Verdict.NOT_REACHED)
    halt = judge_halt(run.unaided, run)
    if halt is None and run.restarted is not None:
        halt = judge_halt(run.restarted, run)
    return _with_lesser_findings(halt or _judge_completed(run), run)


def judge_halt(phase: Phase, run: RunFacts) -> Judgement | None:
    """Return a judgement if the application has visibly not got through the input of a phase."""
    if phase.end is WaitEnd.KEPT_CRASHING:
        return Judgement(Verdict.STUCK, Reason.KEEPS_EXITING)
    if phase.input is Input.REFUSED:
        return Judgement(Verdict.STUCK, Reason.INPUT_NOT_ACCEPTED)
    still_lags = phase.has_unread_input and not phase.has_committed and not run.ends_with_odd_record
    if phase.end is WaitEnd.KEPT_RETURNING and (phase.is_overdue or still_lags):
        return _stuck(Reason.KEEPS_EXITING, run)
    if phase.input is Input.INCOMPLETE:  # the output is bound to be short, so only the lag counts
        if phase.has_stalled and still_lags:
            return _stuck(Reason.INPUT_UNREAD, run)
        return Judgement(Verdict.UNFINISHED, Reason.INPUT_NOT_ACCEPTED)
    # If all output is there, unread input does no harm: it is a transaction marker, for example.
    if phase.has_stalled and phase.is_overdue:
        # An altered copy that overwrites its original also leaves output overdue. Then only the lag counts.
        has_other_output = run.output.has_other_records or run.output.check is Check.FAILED
        if run.output.addition is Addition.ALTERED_COPY and has_other_output and not still_lags:
            return Judgement(Verdict.UNFINISHED, Reason.INPUT_UNREAD)
        return _stuck(Reason.INPUT_UNREAD, run)
    if phase.has_stalled and not run.can_see_output and not phase.has_committed:
        return _stuck(Reason.INPUT_UNREAD, run) if still_lags else Judgement(Verdict.UNFINISHED, Reason.INPUT_UNREAD)
    return None


def _judge_completed(run: RunFacts) -> Judgement:
    """Judge a run in which the application seems to have got through its input."""
    last = run.restarted or run.unaided
    may_still_come = last.is_overdue and not last.has_committed
    if may_still_come and not run.can_restart:
        return Judgement(Verdict.UNFINISHED, Reason.CANNOT_RESTART)
    if may_still_come and last.end is WaitEnd.SEEMED_DONE:
        return Judgement(Verdict.UNFINISHED, Reason.TOO_EARLY)
    verdict = judge_output(run.output)
    # A restarted object keeps its consumer, which is already past the record that a new process would get again.
    if run.has_crashed and not run.can_restart and verdict is Verdict.PASSED:
        return Judgement(Verdict.UNFINISHED, Reason.CANNOT_RESTART)
    if verdict is Verdict.LOST:
        return Judgement(verdict)
    # A job may leave work for its next start. But in production, nobody restarts a service that is still alive.
    if run.help is not Help.NONE and run.unaided.end is not WaitEnd.FINISHED:
        if run.unaided.end is WaitEnd.SEEMED_DONE:
            return Judgement(Verdict.UNFINISHED, Reason.TOO_EARLY)
        if run.help is Help.RESTART_FOR_FURTHER_INPUT:
            return _stuck(Reason.NEEDED_THE_RESTART, run)
        if verdict is Verdict.PASSED:  # the output may only have been late, such as a leased row or a partial batch
            reason = Reason.NEEDED_THE_STOP if run.help is Help.STOP else Reason.NEEDED_THE_RESTART
            return Judgement(Verdict.UNFINISHED, reason)
    if verdict is Verdict.PASSED and run.diverts_further_input:  # nothing is lost, but it may never recover
        return Judgement(Verdict.UNFINISHED, Reason.STILL_DIVERTS)
    if verdict is Verdict.PASSED and run.has_hung_call:  # klamm cannot tell a deadlock from a slow machine
        return Judgement(Verdict.UNFINISHED, Reason.HUNG_CALL)
    return Judgement(verdict)


def judge_output(output: OutputFacts) -> Verdict:
    if output.check is not Check.NO_COMPLAINT:  # the user's check knows better than the comparison
        return _judge_failed_check(output)
    has_odd_input = output.addition is not Addition.NOTHING
    if output.is_short:
        # An altered copy may overwrite the result of its original, and one dead letter may stand for several outputs.
        may_be_overwritten = output.addition is Addition.ALTERED_COPY and output.has_other_records
        is_doubtful = may_be_overwritten or output.is_diverted or output.may_be_merged
        return Verdict.UNKNOWN if is_doubtful else Verdict.LOST
    if output.addition is Addition.ABORTED_COPY and output.has_surplus:
        return Verdict.READ_ABORTED
    if output.has_repeats and not has_odd_input:  # the output for an odd record may equal that for another
        return Verdict.DUPLICATED
    if output.has_wrong_value and not has_odd_input and not output.is_diverted:
        return Verdict.WRONG_VALUE
    if output.has_wrong_value or output.lacks_dead_letters or output.has_other_records:
        return Verdict.UNKNOWN
    return Verdict.PASSED


def _judge_failed_check(output: OutputFacts) -> Verdict:
    """The check cannot know the fault, so it also fails if the application has processed an added copy."""
    if output.addition is Addition.ABORTED_COPY:
        return Verdict.READ_ABORTED
    if output.addition is Addition.ALTERED_COPY:
        return Verdict.UNKNOWN
    return Verdict.DUPLICATED if output.check is Check.FOUND_DUPLICATES else Verdict.LOST


def _with_lesser_findings(judgement: Judgement, run: RunFacts) -> Judgement:
    """Add the findings that leave the output complete. The worst of them replaces `passed`."""
    lesser = []
    if run.output.is_reordered:
        lesser.append(Verdict.REORDERED)
    if run.was_blocked:
        lesser.append(Verdict.BLOCKED)
    if run.has_crashed:
        lesser.append(Verdict.CRASHED)
    # A restart often changes a field, such as a counter of the process. The crash is then the more useful verdict.
    is_otherwise_right = judge_output(run.output._replace(has_other_records=False)) is Verdict.PASSED
    is_explained = judgement.verdict is Verdict.UNKNOWN and is_otherwise_right and run.has_crashed
    if lesser and (judgement.verdict is Verdict.PASSED or is_explained):
        return Judgement(lesser[0], also=tuple(lesser[1:]))
    return judgement._replace(also=tuple(lesser))


def _stuck(reason: Reason, run: RunFacts) -> Judgement:
    return Judgement(Verdict.STUCK if run.can_blame else Verdict.UNFINISHED, reason)
