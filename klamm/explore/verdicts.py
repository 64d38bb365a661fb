"""The judge: a pure function from the facts of a run to its verdict. `ending.py` collects the facts."""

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
    CRASHED = auto()
    PASSED = auto()
    UNKNOWN = auto()
    UNCONFIRMED = auto()
    UNFINISHED = auto()
    NOT_REACHED = auto()


FAILURES: Final = (Verdict.LOST, Verdict.STUCK)
"""The verdicts that no application may have. At-least-once processing allows the others."""
FINDINGS: Final = (*FAILURES, Verdict.READ_ABORTED, Verdict.DUPLICATED, Verdict.WRONG_VALUE, Verdict.CRASHED)
"""The verdicts that are reported, worst first."""


class Check(Enum):
    NO_COMPLAINT = auto()
    FAILED = auto()
    FOUND_DUPLICATES = auto()


class OutputFacts(NamedTuple):
    check: Check = Check.NO_COMPLAINT
    has_odd_input: bool = False
    has_aborted_input: bool = False
    is_short: bool = False
    has_repeats: bool = False
    has_surplus: bool = False
    has_wrong_value: bool = False
    is_diverted: bool = False
    lacks_dead_letters: bool = False
    has_other_records: bool = False
    has_crashed: bool = False


class RunFacts(NamedTuple):
    output: OutputFacts = OutputFacts()
    has_struck: bool = True
    keeps_crashing: bool = False
    has_input: bool = True
    refuses_input: bool = False
    has_rested: bool = True
    has_work_left: bool = False
    lags: bool = False
    only_lag_tells: bool = False
    can_tell_stuck: bool = True
    ends_with_odd_record: bool = False
    lacks_a_restart: bool = False
    stops_fetching_after_restart: bool = False
    has_hung_call: bool = False


def judge(run: RunFacts) -> Verdict:
    if not run.has_struck:
        return Verdict.NOT_REACHED
    if run.keeps_crashing:
        return Verdict.STUCK
    lag_means_stuck = run.can_tell_stuck and not run.ends_with_odd_record
    if not run.has_input:
        waits_in_vain = not run.has_rested and lag_means_stuck and run.lags
        return Verdict.STUCK if run.refuses_input or waits_in_vain else Verdict.UNFINISHED
    if not run.has_rested and run.has_work_left:
        return Verdict.STUCK if run.can_tell_stuck else Verdict.UNFINISHED
    if not run.has_rested and run.only_lag_tells and run.lags:
        return Verdict.STUCK if lag_means_stuck else Verdict.UNFINISHED
    if run.has_work_left and run.lacks_a_restart:
        return Verdict.UNFINISHED
    verdict = judge_output(run.output)
    if verdict is Verdict.LOST and run.can_tell_stuck and run.stops_fetching_after_restart:
        return Verdict.STUCK
    if verdict is Verdict.PASSED and run.has_hung_call:
        return Verdict.UNFINISHED
    return verdict


def judge_output(output: OutputFacts) -> Verdict:
    if output.check is not Check.NO_COMPLAINT:
        if output.has_aborted_input:
            return Verdict.READ_ABORTED
        return Verdict.LOST if output.check is Check.FAILED else Verdict.DUPLICATED
    if output.is_short:
        return Verdict.UNKNOWN if output.is_diverted else Verdict.LOST
    if output.has_aborted_input and output.has_surplus:
        return Verdict.READ_ABORTED
    if output.has_repeats and not output.has_odd_input:
        return Verdict.DUPLICATED
    if output.lacks_dead_letters:
        return Verdict.UNKNOWN
    if output.has_wrong_value:
        return Verdict.UNKNOWN if output.is_diverted or output.has_odd_input else Verdict.WRONG_VALUE
    if output.has_crashed:
        return Verdict.CRASHED
    return Verdict.UNKNOWN if output.has_other_records else Verdict.PASSED
