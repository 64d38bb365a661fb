"""Which runs the search makes, what it reports as untested, and the exit status. The runs are scripted."""

import json
import math
from pathlib import Path
from types import SimpleNamespace

import pytest

from klamm.explore.findings import Outcome
from klamm.explore.options import ExploreError, Options
from klamm.explore.outputs import Expectation
from klamm.explore.policy import Policy
from klamm.explore.progress import ProgressLog
from klamm.explore.search import Baseline, Listener, Search
from klamm.explore.traffic import Protocol, Traffic
from klamm.explore.verdicts import Reason
from tests.explore.examples import BILLING, COMMAND, record, run_command

REFUSED = "refused-write:invoices"
BASELINE = Baseline(Options(), BILLING, Expectation([{"invoices": [record(1), record(2)]}] * 2), COMMAND)


def searched(script, replay=(), deadline_s=0, baseline=BASELINE, others="passed"):
    """Return a finished search and the faults of its runs. `script` has a fault's verdicts; the last repeats."""
    runs = []

    def once(fault):
        verdicts = script.get(fault.name, others).split()
        verdict = verdicts[min(runs.count(fault.name), len(verdicts) - 1)]
        runs.append(fault.name)
        return Outcome(fault.name, verdict, "klamm did it.", f"It was {verdict}.")

    (search := Search(baseline, once, replay, deadline_s)).work()
    return search, runs


def gaps_of(search):
    return {gap.subject: gap.remedy for gap in search.gaps()}


def test_each_usual_fault_runs_once_and_the_deeper_ones_need_a_budget():
    search, runs = searched({})
    assert sorted(runs) == sorted(each.name for each in search.plan.usual)
    assert (search.deeper_count, gaps_of(search)) == (len(search.plan.deeper), {})
    search, more = searched({}, deadline_s=math.inf)
    assert more[: len(runs)] == runs and f"{REFUSED}@3" in more and search.deeper_count == 0


def test_the_budget_ends_only_the_deeper_faults(monkeypatch):
    runs, usual = [], len(searched({})[1])
    monkeypatch.setattr("klamm.explore.search.real_time", SimpleNamespace(monotonic=lambda: len(runs)))  # 1 s a run

    def once(fault):
        runs.append(fault)
        return Outcome(fault.name, "passed", "", "")

    for deadline_s, count in (1, usual), (usual + 2, usual + 2):
        runs.clear()
        Search(BASELINE, once, (), deadline_s).work()
        assert len(runs) == count


def test_a_finding_is_confirmed_and_its_harder_forms_are_left_out():
    search, runs = searched({REFUSED: "lost", "kill-before-write:invoices@2": "lost"}, deadline_s=math.inf)
    assert [name for name in runs if name.startswith(REFUSED)] == [REFUSED] * 2
    assert "kill-before-write:invoices@2" in runs and "kill-before-write:invoices@3" not in runs
    assert gaps_of(search) == dict.fromkeys(
        [f"{REFUSED}@later", "refused-write-and-commit:invoices"], "Fix that bug first."
    )


def test_a_duplicate_does_not_hide_a_loss_at_a_later_write():
    assert f"{REFUSED}@later" in searched({REFUSED: "duplicated"})[1]


def test_a_finding_that_does_not_come_again_is_a_gap():
    search, runs = searched({REFUSED: "lost passed"})
    assert {each.fault: each.verdict for each in search.outcomes}[REFUSED] == "unconfirmed"
    assert [*gaps_of(search)] == [REFUSED] and f"{REFUSED}@later" in runs


def test_a_replay_runs_exactly_the_named_faults():
    names = [f"{REFUSED}@3", REFUSED, REFUSED]
    assert searched({}, names, others="lost")[1] == names
    with pytest.raises(ExploreError, match=f"--replay: there is no fault typo .* {REFUSED}, "):
        searched({}, ["typo"])
    with pytest.raises(ExploreError, match=r"cannot try second-member\. klamm cannot let a part of the input"):
        searched({}, ["second-member"], baseline=BASELINE._replace(abilities=COMMAND._replace(holds_back=False)))


def test_a_fault_whose_loss_would_prove_nothing_cannot_be_replayed():
    baseline = BASELINE._replace(abilities=COMMAND._replace(can_repeat_input=False))
    with pytest.raises(ExploreError, match=f"cannot try {REFUSED}. .* --input COMMAND"):
        searched({}, [REFUSED], baseline=baseline)


def test_topics_without_faults_and_output_that_cannot_be_judged_are_gaps():
    behaviour = BILLING._replace(written=["a", "b", "c", "d"], empty_inputs=["refunds"])
    varying = Expectation([{"a": [record(1)] * count} for count in (1, 2)])
    baseline = BASELINE._replace(behaviour=behaviour, expectation=varying)
    assert [*gaps_of(searched({}, baseline=baseline)[0])] == ["input:refunds", "output:a", "output", "topic:d"]
    assert "topic:d" not in gaps_of(searched({}, deadline_s=math.inf, baseline=baseline)[0])


@pytest.fixture
def status(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)

    def run(script, *arguments, others="passed", baseline=BASELINE):
        def search(options, replay):
            chosen = baseline._replace(options=baseline.options._replace(policy=options.policy))
            return searched(script, replay, baseline=chosen, others=others)[0]

        return run_command([*arguments, "--", "app"], search)

    return run


@pytest.mark.parametrize("verdict", ["not_reached", "unknown", "unfinished", "lost passed"])
def test_a_gap_is_reported_and_fails_only_if_it_is_strict_and_not_accepted(status, capsys, verdict):
    script = {REFUSED: verdict}
    assert status(script) == 0
    assert f"Not tested: {REFUSED}\n" in capsys.readouterr().out
    Path("accepted").write_text("untested order\n")
    strict = ["--strict", "--accept", "accepted"]
    assert (status({}, *strict), status(script, *strict, "--json", "found.json")) == (0, 1)
    assert [(gap["subject"], gap["is_failure"]) for gap in json.loads(Path("found.json").read_text())["gaps"]] == [
        (REFUSED, True),
        ("order", False),
    ]
    Path("accepted").write_text(f"untested order\nuntested {REFUSED}  # a test covers it\n")
    assert [status(script, "--strict", "--accept", name) for name in ("accepted", "found.json")] == [0, 0]
    assert status({"broker-down": verdict}, "--strict", "--accept", "accepted") == 1
    assert status({REFUSED: "lost"}, "--accept", "accepted") == 1


def test_an_accepted_finding_covers_its_harder_forms(status):
    Path("accepted").write_text(f"lost {REFUSED}\n")
    assert status({REFUSED: "lost"}, "--accept", "accepted") == 0
    assert status({f"{REFUSED}@later": "lost"}, "--accept", "accepted") == 0


def test_a_replay_marks_an_accepted_finding_and_names_a_misspelled_one(status, capsys):
    Path("accepted").write_text(f"lost {REFUSED}\nlost refused-write\nstuck garbage:orders\n")
    assert status({REFUSED: "lost"}, "--accept", "accepted", "--replay", REFUSED, "--replay", "broker-down") == 0
    output = capsys.readouterr().out
    assert f"\nlost {REFUSED} (accepted)\n" in output and "does not have: refused-write.\n" in output
    assert "\npassed broker-down\n" in output


def test_it_is_an_error_if_no_fault_has_struck(status, capsys):
    assert status({REFUSED: "passed"}, others="not_reached") == 0
    assert status({}, others="not_reached") == 2
    output, error = capsys.readouterr()
    assert "Tested: 0 faults have struck." in output and "no fault has struck" in error
    Path("accepted").write_text("untested everything\n")
    assert status({}, "--accept", "accepted", others="not_reached") == 0


def test_having_judged_nothing_is_no_pass(status, capsys):
    assert status({}, others="unknown") == 2
    blind = BASELINE._replace(expectation=Expectation([{}, {}]))
    assert status({}, baseline=blind) == 2 and "no output to compare" in capsys.readouterr().err
    assert status({REFUSED: "stuck"}, baseline=blind) == 1
    Path("accepted").write_text("untested output\n")
    assert status({}, "--accept", "accepted", baseline=blind) == 0


def test_offsets_in_transactions_make_a_duplicate_fail(status):
    transactional = BASELINE._replace(behaviour=BILLING._replace(commits_only_in_transactions=True))
    with_database = transactional._replace(options=Options(output="true"))
    found = [status({REFUSED: "duplicated"}, baseline=each) for each in (BASELINE, transactional, with_database)]
    assert found == [0, 1, 0]


def test_the_replay_command_has_the_options_but_no_secrets(status):
    arguments = ["--input", "curl -u ann:hunter2 shop", "--env", "DB_PASSWORD=hunter2", "--dependency", "db=db:5432"]
    arguments += ["--service", "mailer=mail --token hunter2", "--env", "URL=postgres://ann:hunter2@{db}/shop"]
    assert status({REFUSED: "lost"}, *arguments, "--json", "found.json", "--html", "found.html") == 1
    (finding,) = json.loads(Path("found.json").read_text())["findings"]
    assert "--dependency db=db:5432" in finding["replay"] and finding["replay"].endswith(f"--replay {REFUSED} -- app")
    assert "hunter2" not in Path("found.json").read_text() + Path("found.html").read_text()


def test_a_finding_does_not_hide_the_topics_that_got_no_fault():
    baseline = BASELINE._replace(behaviour=BILLING._replace(written=["a", "b", "c", "d"]))
    assert "topic:d" in gaps_of(searched({"garbage:orders": "stuck"}, baseline=baseline)[0])


def test_an_output_command_without_rows_is_a_gap():
    baseline = BASELINE._replace(options=Options(output="true"))
    assert gaps_of(searched({}, baseline=baseline)[0])["output"] == "Check its query."


def test_output_outside_kafka_without_a_dependency_is_a_gap():
    def gaps(**options):
        abilities = COMMAND._replace(traffic={"db": Traffic(1)})
        return gaps_of(searched({}, baseline=BASELINE._replace(options=Options(**options), abilities=abilities))[0])

    assert [*gaps(check="true")] == ["dependencies"]
    assert not gaps(check="true", dependencies={"db": ("localhost", 5432)})


def test_a_topic_that_only_faults_lead_to_is_a_gap():
    search = Search(BASELINE, lambda fault: Outcome(fault.name, "passed", "", "", new_topics=["dead"]), ())
    search.work()
    assert "topic:dead" in gaps_of(search)


def test_a_run_that_klamm_has_ended_too_early_is_repeated_with_patience():
    def once(fault):
        if fault.is_patient:
            return Outcome(fault.name, "stuck", "", "")
        return Outcome(fault.name, "unfinished", "", "", reason=Reason.TOO_EARLY)

    search = Search(BASELINE, once, [REFUSED])
    search.work()
    assert [each.verdict for each in search.outcomes] == ["stuck"]


@pytest.mark.parametrize("verdict", ["reordered", "blocked"])
def test_the_lesser_findings_fail_only_on_request(status, verdict):
    Path("accepted").write_text("untested order")
    assert status({REFUSED: verdict}, "--strict", "--exactly-once", "--accept", "accepted") == 0
    assert status({REFUSED: verdict}, "--fail-on", verdict, "--accept", "accepted") == 1
    assert status({}, "--fail-on", verdict, "--accept", "accepted") == 0


def test_an_order_that_cannot_be_judged_fails_if_the_user_has_asked_for_it(status):
    assert status({}, "--fail-on", "reordered") == 1
    assert status({}, "--fail-on", "order") == 2


def test_the_faults_that_an_accepted_finding_skips_are_accepted_gaps(status):
    baseline = BASELINE._replace(behaviour=BILLING._replace(write_counts={"invoices": 3}))
    baseline = baseline._replace(options=Options(input="send", items=1))
    for found in REFUSED, f"{REFUSED}@later":
        search, runs = searched({found: "lost"}, baseline=baseline)
        assert f"{REFUSED}@2" not in runs and f"{REFUSED}@2" in gaps_of(search)
        Path("accepted").write_text(f"untested order\nuntested concurrent-items\nlost {found}")
        assert run_command(["--strict", "--accept", "accepted", "--", "app"], lambda *_, search=search: search) == 0


def test_findings_with_the_same_evidence_are_explained_once(status, capsys):
    status({REFUSED: "lost", "broker-down": "lost", "garbage:orders": "stuck"})
    output = capsys.readouterr().out
    assert output.count("Replay: ") == 2 and "  Likewise: lost broker-down\n" in output


def test_a_log_gets_a_line_of_progress_every_half_minute(monkeypatch):
    times = iter([0, 31, 40, 62])
    monkeypatch.setattr("klamm.explore.progress.real_time", SimpleNamespace(monotonic=lambda: next(times)))
    lines = []
    log = ProgressLog(lines.append)
    log.write_if_due()
    log.update(1, 9)
    log.update(2, 9)
    assert lines == ["klamm explore: clean runs (31 s)", "klamm explore: 2 of 9 faults done (62 s)"]


@pytest.mark.parametrize(("hanging", "is_blamed"), [(["broker-down"], True), (["broker-down", "pause"], False)])
def test_a_hang_that_needs_no_fault_is_not_blamed_on_one(hanging, is_blamed):
    def once(fault):
        if fault.name in hanging:
            return Outcome(fault.name, "stuck", "", "", "Reconnect.", reason=Reason.INPUT_UNREAD)
        return Outcome(fault.name, "passed", "", "")

    search = Search(BASELINE, once, ())
    search.work()
    assert [each.advice == "Reconnect." for each in search.outcomes if each.verdict == "stuck"] == [is_blamed]


def test_an_acknowledged_item_that_no_clean_run_has_is_a_gap():
    expectation = Expectation([{"invoices": [record("900001")]}] * 2, ["900001", "900002"])
    assert "items" in gaps_of(searched({}, [REFUSED], baseline=BASELINE._replace(expectation=expectation))[0])


def with_options(**options):
    return BASELINE._replace(options=Options(**options))


def test_the_faults_of_a_quick_search_come_first_in_a_whole_one_and_the_others_are_gaps():
    quick, quick_runs = searched({}, baseline=with_options(is_quick=True))
    _, runs = searched({})
    assert runs[0] == REFUSED and len(quick_runs) < len(runs) / 3
    # Without --quick, this fault waits for its simpler form.
    assert [name for name in quick_runs if name != "kill-after-commit@last"] == runs[: len(quick_runs) - 1]
    assert gaps_of(quick).keys() == {*runs, "restart"} - {*quick_runs}


def test_a_quick_search_looks_for_duplicates_only_if_they_fail():
    assert "kill-after-write:invoices" not in searched({}, baseline=with_options(is_quick=True))[1]
    failing = with_options(is_quick=True, policy=Policy(fail_on=["duplicated"]))
    assert "kill-after-write:invoices" in searched({}, baseline=failing)[1]


def test_only_a_finding_that_fails_needs_a_second_run():
    script = {REFUSED: "duplicated"}
    assert searched(script)[1].count(REFUSED) == 1
    assert searched(script, baseline=with_options(policy=Policy(fail_on=["duplicated"])))[1].count(REFUSED) == 2


def test_a_finding_is_announced_before_the_next_fault_but_not_before_it_is_confirmed():
    events = []

    def once(fault):
        events.append(fault.name)
        is_found = fault.name == REFUSED or (fault.name == "garbage:orders" and events.count(fault.name) == 1)
        return Outcome(fault.name, "lost" if is_found else "passed", "", "")

    Search(BASELINE, once, ()).work(Listener(on_finding=lambda fault, *_: events.append(f"found {fault.name}")))
    assert events[:3] == [REFUSED, REFUSED, f"found {REFUSED}"] and "found garbage:orders" not in events


def test_strict_fails_on_every_gap_that_is_not_accepted(tmp_path):
    behaviour = BILLING._replace(write_counts={"invoices": 12}, commit_delay_s=30, first_values={"orders": b"plain"})
    traffic = {"db": Traffic(12, 24, protocol=Protocol.HTTP_1)}
    options = Options(input="send", items=2, dependencies={"db": ("localhost", 80)})
    abilities = COMMAND._replace(traffic=traffic, works_without_group=True)
    script = dict.fromkeys(["second-instance", "error-status:db", "cut-request:db@7"], "not_reached")
    search, _ = searched(script, baseline=BASELINE._replace(options=options, behaviour=behaviour, abilities=abilities))
    assert gaps_of(search).keys() >= {*script, "writes:invoices", "requests:db", "early-commits", "odd-field:orders"}
    quick, _ = searched({}, baseline=with_options(is_quick=True))
    found = tmp_path / "found.json"
    for each in search, quick:
        assert run_command(["--strict", "--json", found, "--", "app"], lambda *_, each=each: each) == 1
        gaps = json.loads(found.read_text())["gaps"]
        assert {gap["subject"] for gap in gaps if gap["is_failure"]} == {*gaps_of(each), "order"}
        assert run_command(["--strict", "--accept", found, "--", "app"], lambda *_, each=each: each) == 0


@pytest.mark.parametrize(
    ("entry", "expected"), [("lost error-status:api", 0), ("stuck error-status:api", 1), ("lost cut-request:api", 1)]
)
def test_an_accepted_finding_hides_no_other_verdict_or_fault(tmp_path, entry, expected):
    abilities = COMMAND._replace(traffic={"api": Traffic(1, protocol=Protocol.HTTP_1)})
    baseline = with_options(dependencies={"api": ("localhost", 80)})._replace(abilities=abilities)
    search, _ = searched({"error-status:api": "lost"}, baseline=baseline)
    (tmp_path / "accepted").write_text(entry)
    assert run_command(["--accept", tmp_path / "accepted", "--", "app"], lambda *_: search) == expected


def test_fix_is_printed_only_for_a_known_cause(capsys, tmp_path):
    def once(fault):
        is_known = fault.name == REFUSED
        return Outcome(
            fault.name, "lost", "", "", "Check it." if is_known else "Usual causes.", is_cause_known=is_known
        )

    (search := Search(BASELINE, once, [REFUSED, "broker-down"])).work()
    run_command(["--html", tmp_path / "found.html", "--", "app"], lambda *_: search)
    output = capsys.readouterr().out
    assert "\n  Fix: Check it.\n" in output and "\n  Usual causes.\n" in output
    assert (tmp_path / "found.html").read_text().count("Fix:") == 1


@pytest.mark.parametrize(("hurried", "expected"), [("lost", [False, True]), ("stuck", [False, True, False])])
def test_a_loss_is_confirmed_with_short_waits_and_any_other_result_of_those_does_not_count(hurried, expected):
    runs = []

    def once(fault):
        if fault.name != REFUSED:
            return Outcome(fault.name, "passed", "", "")
        runs.append(fault.expected == "lost")
        return Outcome(fault.name, hurried if fault.expected else "lost", "", "", has_timed_out=True)

    (search := Search(BASELINE, once, ())).work()
    assert runs == expected and search.outcomes[0].verdict == "lost"


@pytest.mark.parametrize("name", ["kill-after-commit@last", "odd-field:orders"])
@pytest.mark.parametrize(
    ("verdicts", "expected"),
    [("passed lost", "lost"), ("unknown lost", "lost"), ("unknown passed", "unknown"), ("lost lost passed", "lost")],
)
def test_the_second_form_of_a_fault_is_tried_unless_the_first_fails(name, verdicts, expected):
    behaviour = BILLING._replace(first_values={"orders": b'{"id": 1}'})
    baseline = BASELINE._replace(behaviour=behaviour, abilities=COMMAND._replace(has_last_part=True))
    search, _ = searched({name: verdicts}, baseline=baseline)
    assert {each.fault: each.verdict for each in search.outcomes}[name] == expected


MISSING = "missing-field:orders"
WITH_JSON = BASELINE._replace(behaviour=BILLING._replace(first_values={"orders": b'{"id": 1}'}))


def status_with_json(script, *arguments):
    def search(options, replay):
        return searched(script, replay, baseline=WITH_JSON._replace(options=options))[0]

    return run_command([*arguments, "--", "app"], search)


@pytest.mark.parametrize(("verdict", "expected"), [("stuck", 1), ("lost", 1), ("crashed", 0), ("not_reached", 0)])
def test_a_missing_field_fails_like_any_fault(verdict, expected):
    assert status_with_json({MISSING: verdict}) == expected


def test_a_bug_at_an_odd_field_does_not_skip_the_missing_field():
    assert MISSING in searched({"odd-field:orders": "stuck"}, baseline=WITH_JSON)[1]
