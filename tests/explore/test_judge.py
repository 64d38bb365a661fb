"""The verdict for each kind of run, and the advice for each kind of evidence."""

import pytest

from klamm.explore.advice import Evidence, WeakWrites, advice_for
from klamm.explore.faults.fault import Kind
from klamm.explore.verdicts import Addition, Check, Help, Input, OutputFacts, Phase, RunFacts, Verdict, WaitEnd, judge
from tests.explore.examples import BILLING

DONE = Phase(has_committed=True)
SKIPPED = Phase(has_committed=True, is_overdue=True)
QUIET = Phase(is_overdue=True)
SILENT = Phase(WaitEnd.NO_PROGRESS, is_overdue=True)
LAGGING = Phase(WaitEnd.NO_PROGRESS, has_unread_input=True)
HALTED = LAGGING._replace(is_overdue=True)
SHORT = OutputFacts(is_short=True)
CURED = Help.RESTART_FOR_FURTHER_INPUT
LATE = Help.RESTART_FOR_EARLIER_INPUT


def run(unaided=DONE, restarted=None, **facts):
    return RunFacts(unaided=unaided, restarted=restarted, **facts)


def with_output(**facts):
    return run(output=OutputFacts(**facts))


RUNS = {
    "nothing goes wrong": (run(DONE, DONE), "passed"),
    "the fault never strikes": (run(has_struck=False, output=SHORT), "not_reached"),
    "a crash loop": (run(Phase(WaitEnd.KEPT_CRASHING), can_blame=False), "stuck KEEPS_EXITING"),
    "a crash loop after the restart": (run(DONE, Phase(WaitEnd.KEPT_CRASHING)), "stuck KEEPS_EXITING"),
    "it keeps returning with work left": (run(SILENT._replace(end=WaitEnd.KEPT_RETURNING)), "stuck KEEPS_EXITING"),
    "it keeps returning without work": (run(Phase(WaitEnd.KEPT_RETURNING), has_crashed=True), "crashed"),
    "a consumer stops reading": (run(HALTED, output=SHORT), "stuck INPUT_UNREAD"),
    "and commits at the stop": (run(HALTED._replace(has_committed=True), output=SHORT), "stuck INPUT_UNREAD"),
    "a test's rule may hold it up": (run(HALTED, can_blame=False), "unfinished INPUT_UNREAD"),
    "only a marker is unread": (run(LAGGING), "passed"),
    "only the lag tells": (run(LAGGING, can_see_output=False), "stuck INPUT_UNREAD"),
    "it lags by the odd record": (
        run(LAGGING, can_see_output=False, ends_with_odd_record=True),
        "unfinished INPUT_UNREAD",
    ),
    "an uncommitted copy has overwritten a row": (
        run(HALTED, output=OutputFacts(addition=Addition.ALTERED_COPY, check=Check.FAILED), ends_with_odd_record=True),
        "unfinished INPUT_UNREAD",
    ),
    "several items fail": (run(SILENT._replace(input=Input.REFUSED)), "stuck INPUT_NOT_ACCEPTED"),
    "one item fails": (run(SILENT._replace(input=Input.INCOMPLETE)), "unfinished INPUT_NOT_ACCEPTED"),
    "a test waits in vain": (run(HALTED._replace(input=Input.INCOMPLETE)), "stuck INPUT_UNREAD"),
    "the restart cures a hang": (run(SILENT, Phase(), help=CURED), "stuck NEEDED_THE_RESTART"),
    "the restart has come early": (run(SKIPPED, DONE, help=CURED), "unfinished TOO_EARLY"),
    "a job goes on at its next start": (run(QUIET._replace(end=WaitEnd.FINISHED), DONE, help=CURED), "passed"),
    "a leased row comes late": (run(SILENT, Phase(), help=LATE), "unfinished NEEDED_THE_RESTART"),
    "the stop brings a batch": (run(LAGGING, help=Help.STOP), "unfinished NEEDED_THE_STOP"),
    "a commit has passed a record": (run(SKIPPED, SKIPPED, output=SHORT), "lost"),
    "a row never comes": (run(SILENT, SILENT, output=SHORT), "lost"),
    "a hang and a loss": (run(SILENT, SILENT, output=SHORT, help=CURED), "lost"),
    "a row is missing after a short wait": (run(QUIET, QUIET, output=SHORT), "unfinished TOO_EARLY"),
    "a task cannot be restarted": (run(SILENT, output=SHORT, can_restart=False), "unfinished CANNOT_RESTART"),
    "an object is restarted": (run(has_crashed=True, can_restart=False), "unfinished CANNOT_RESTART crashed"),
    "a task has passed a record": (run(SKIPPED, output=SHORT, can_restart=False), "lost"),
    "a concurrent call hangs": (run(has_hung_call=True), "unfinished HUNG_CALL"),
    "it never stops diverting": (run(diverts_further_input=True), "unfinished STILL_DIVERTS"),
    "totals may be merged": (with_output(is_short=True, may_be_merged=True), "unknown"),
    "an odd field causes a loss": (with_output(is_short=True, addition=Addition.ALTERED_COPY), "lost"),
    "or overwrites a row": (
        with_output(is_short=True, addition=Addition.ALTERED_COPY, has_other_records=True),
        "unknown",
    ),
    "the check fails": (with_output(check=Check.FAILED), "lost"),
    "the check finds duplicates": (with_output(check=Check.FOUND_DUPLICATES), "duplicated"),
    "the check sees an aborted copy": (with_output(check=Check.FAILED, addition=Addition.ABORTED_COPY), "read_aborted"),
    "the check sees an altered copy": (with_output(check=Check.FAILED, addition=Addition.ALTERED_COPY), "unknown"),
    "a wrong order": (with_output(is_reordered=True), "reordered"),
    "a duplicate does not hide it": (with_output(is_reordered=True, has_repeats=True), "duplicated reordered"),
    "the cut frees a call": (run(was_blocked=True, has_crashed=True), "blocked crashed"),
    "a crash resets a counter": (run(output=OutputFacts(has_other_records=True), has_crashed=True), "crashed"),
}


@pytest.mark.parametrize(("facts", "expected"), RUNS.values(), ids=RUNS)
def test_the_verdict(facts, expected):
    verdict, reason, also = judge(facts)
    reasons = [] if reason is None else [reason.name]
    assert [verdict, *reasons, *also] == expected.split()


REFUSED = Evidence(Kind.REFUSED_WRITE, has_refused_write=True, has_given_up_input=True)


@pytest.mark.parametrize(
    ("verdict", "evidence", "expected"),
    [
        ("lost", REFUSED, "Do not commit the input if its write has failed"),
        ("lost", REFUSED._replace(was_interrupted=True), "Commit an offset only"),
        ("lost", REFUSED._replace(has_failed_transaction=True), "go back"),
        ("lost", REFUSED._replace(weak_writes=[WeakWrites("invoices", 0, 1)], was_interrupted=True), "acks=0"),
        ("lost", Evidence(Kind.LEADER_CHANGE, weak_writes=[WeakWrites("invoices", 1, 2)]), "with acks=1, so a write"),
        ("lost", REFUSED._replace(weak_writes=[WeakWrites("invoices", 1, 0)]), "if its write has failed"),
        ("lost", Evidence(Kind.ERROR_STATUS, has_given_up_input=True), "until its call to the dependency"),
        ("lost", Evidence(Kind.BROKER_DOWN, was_interrupted=True, has_skipped=True), "earliest"),
        ("stuck", Evidence(Kind.GARBAGE), "Get past a record"),
        ("read_aborted", Evidence(Kind.ABORTED_RECORD, reads_uncommitted=True), "Read only committed"),
        ("duplicated", Evidence(Kind.BROKER_DOWN, has_unanswered_write=True), "idempotent"),
    ],
)
def test_a_cause_that_the_evidence_shows_has_a_fix(verdict, evidence, expected):
    advice = advice_for(Verdict(verdict), evidence, BILLING)
    assert expected in advice.text and advice.is_cause_known


@pytest.mark.parametrize(
    ("verdict", "evidence", "expected"),
    [
        ("lost", REFUSED._replace(has_given_up_input=False), "ignored or only logged"),
        ("lost", Evidence(Kind.KILL_BEFORE_WRITE, was_interrupted=True, was_redelivered=True), "second delivery"),
        ("lost", Evidence(Kind.BROKER_DOWN, was_interrupted=True, is_total=True), "only in memory"),
        ("lost", Evidence(Kind.BROKER_RESTART, weak_writes=[WeakWrites("invoices", 0, 0)]), "invoices with acks=0"),
        ("stuck", Evidence(Kind.BROKER_DOWN, keeps_exiting=True), "after each restart"),
        ("stuck", Evidence(Kind.LOST_RESPONSE), "loop, task or thread"),
        ("read_aborted", Evidence(Kind.ABORTED_RECORD), "client library"),
        ("duplicated", Evidence(Kind.LOST_RESPONSE, has_unanswered_write=True, is_idempotent=True), "at-least-once"),
        ("blocked", Evidence(Kind.DEPENDENCY_STALL), "no timeout"),
    ],
)
def test_any_other_finding_has_only_usual_causes(verdict, evidence, expected):
    advice = advice_for(Verdict(verdict), evidence, BILLING)
    assert expected in advice.text and advice.text.startswith("Usual causes: ") and not advice.is_cause_known
