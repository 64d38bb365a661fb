"""How the kit turns the steps of two servers into graded causes, verdicts and a comparison with a baseline."""

import base64
import copy
import json
from collections import Counter
from types import SimpleNamespace
from xml.etree import ElementTree

import pytest

from compat.kit import baseline, html, junit, text
from compat.kit.case_comparison import CaseResult
from compat.kit.differential.card import Card
from compat.kit.differential.cases import all_cases
from compat.kit.differential.recorded import RecordedKafka
from compat.kit.differential.run import NOT_ADVERTISED
from compat.kit.differential.step import CLOSED, STOPPED, Sent, Skipped, Step
from compat.kit.findings.allowances import Allowances
from compat.kit.findings.causes import WORDING, Causes
from compat.kit.findings.judge import FOLLOWS, judge
from compat.kit.findings.ordinary import NOTES, is_ordinary
from compat.kit.matrix import FEATURES, Matrix, feature_of
from compat.kit.pairs import Pair
from klamm.kproto import errors, records
from klamm.kproto.messages.fetch import FetchRequest
from klamm.kproto.record_encoding import Record
from klamm.proxy.normalize import RULES, NormalizedNames

ORDINARY, UNUSUAL = "everyday.produce_and_consume", "produce.bad_records"


def verdict_of(case, *rows, request=None):
    """Each row is (api, version, the name in the request, the tested server's outcome, Kafka's outcome)."""
    left, right = [], []
    for number, (api, version, name, ours, theirs) in enumerate(rows, 1):
        sent = Sent("Produce" if api == STOPPED else api, version, request, frozenset([name]))
        left.append(Step(api, version, f"step {number}", ours, (), number, sent))
        right.append(Step(sent.api, version, f"step {number}", theirs, (), number))
    return judge(CaseResult(case, [], [], [], "", Counter(), (left, right)), None)


def graded(case, *rows, **more):
    return [(finding.cause, finding.grade) for finding in verdict_of(case, *rows, **more).findings]


def produced(offset, code=0, **more):
    return {"responses": [{"name": "t", "partitionResponses": [{"errorCode": code, "baseOffset": offset, **more}]}]}


def fetched(*batches, **more):
    """Each batch is a list of (offset, value)."""
    built = (
        records.build_batch([Record(offset=at, timestamp=1, key=None, value=value) for at, value in rows])
        for rows in batches
    )
    data = RULES["records"](base64.b64encode(b"".join(built)).decode(), NormalizedNames(1, ""))
    return {"responses": [{"partitions": [{"partitionIndex": 0, "errorCode": 0, "records": data, **more}]}]}


@pytest.mark.parametrize(
    ("case", "ours", "theirs", "expected"),
    [
        (ORDINARY, produced(1), produced(0), ("Produce/value/baseOffset", "serious")),
        (UNUSUAL, produced(1), produced(0), ("Produce/value/baseOffset", "unusual")),
        (
            ORDINARY,
            produced(0, logStartOffset=-1),
            produced(0, logStartOffset=0),
            ("Produce/value/logStartOffset", "cosmetic"),
        ),
        (
            ORDINARY,
            produced(0, recordErrors=None),
            produced(0, recordErrors=[]),
            ("Produce/null/recordErrors", "cosmetic"),
        ),
        (ORDINARY, produced(0, 2), produced(-1, 2), ("Produce/fields-beside-an-error", "cosmetic")),
        (ORDINARY, produced(-1, 2), produced(0), ("Produce/fails/CORRUPT_MESSAGE", "serious")),
        (UNUSUAL, produced(0), produced(-1, 2), ("Produce/accepts/CORRUPT_MESSAGE", "unusual")),
        (ORDINARY, produced(-1, 90), produced(-1, 47), ("error/PRODUCER_FENCED/INVALID_PRODUCER_EPOCH", "cosmetic")),
        (
            ORDINARY,
            produced(-1, 42),
            produced(-1, 45),
            ("error/INVALID_REQUEST/OUT_OF_ORDER_SEQUENCE_NUMBER", "serious"),
        ),
        (ORDINARY, CLOSED, produced(0), ("Produce/closed", "serious")),
        (UNUSUAL, produced(-1, 42), CLOSED, ("Produce/responds", "cosmetic")),
    ],
)
def test_a_grade_depends_on_the_request_and_on_the_field(case, ours, theirs, expected):
    assert graded(case, ("Produce", 9, "t", ours, theirs)) == [expected]


A, B, C = (0, b"a"), (1, b"b"), (2, b"c")


@pytest.mark.parametrize(
    ("batches", "start", "problem", "grade"),
    [
        ([[A], [B, C]], 0, "batching", "cosmetic"),
        ([[A, B]], 0, "amount", "cosmetic"),
        ([[B, C]], 1, "batching", "cosmetic"),
        ([[B, C]], 0, "gap", "serious"),
        ([[A], [C]], 0, "gap", "serious"),
        ([[A]], 1, "no-records", "serious"),
        ([[A, B], [B, C]], 0, "repeated-offsets", "serious"),
        ([[A, (1, None), C]], 0, "value", "serious"),
    ],
)
def test_a_consumer_accepts_any_batching_but_no_gap(batches, start, problem, grade):
    topic = FetchRequest.FetchTopic
    request = FetchRequest(topics=[topic(partitions=[topic.FetchPartition(partition=0, fetch_offset=start)])])
    row = ("Fetch", 11, "t", fetched(*batches), fetched([A, B, C]))
    assert graded(ORDINARY, row, request=request) == [(f"Fetch/records/{problem}", grade)]


def test_an_early_difference_does_not_count_again():
    verdict = verdict_of(
        UNUSUAL,
        ("Produce", 9, "t", produced(0), produced(-1, errors.CORRUPT_MESSAGE)),
        ("Produce", 9, "t", produced(1), produced(0)),
        ("Fetch", 11, "t", fetched([A], [B]), fetched([A])),
        ("Produce", 9, "t", produced(2), produced(-1, errors.INVALID_RECORD)),  # invalid whatever the log holds
        ("Produce", 9, "another topic", produced(5), produced(0)),
        (STOPPED, 9, "t", produced(-1, errors.OUT_OF_ORDER_SEQUENCE_NUMBER), None),
    )
    assert [finding.target.number for finding in verdict.findings] == [1, 4, 5]
    assert verdict.not_counted == {FOLLOWS: 3}


def loop_over_versions(versions, name_in):
    """Judge a produce and a fetch for each version. The server has only Produce v9, and skips offset 0."""
    left, right = [], []
    for version in versions:
        names = frozenset([name_in(version)])
        response = produced(1) if version == 9 else Skipped(NOT_ADVERTISED, produced(1))
        for api, recorded, sent, ours, theirs in (
            ("Produce", version, 9, response, produced(0)),
            ("Fetch", 11, 11, fetched([(1, b"a")]), fetched([A])),
        ):
            left.append(Step(api, recorded, "step", ours, (), len(left) + 1, Sent(api, sent, None, names)))
            right.append(Step(api, recorded, "step", theirs, (), len(left)))
    return judge(CaseResult(ORDINARY, [], [], [], "", Counter(), (left, right)), None)


@pytest.mark.parametrize("recorded_versions", [(9, 10, 11), (7, 8, 9)])
def test_substitutes_add_no_cause_that_a_live_reference_would_not_show(recorded_versions):
    live, recorded = (loop_over_versions(versions, "topic{}".format) for versions in ((9,), recorded_versions))
    assert [one.cause for one in recorded.findings] == [one.cause for one in live.findings]
    assert (len(recorded.findings), recorded.not_counted) == (1, {FOLLOWS: 3})


def test_a_substitute_does_not_hide_the_request_that_is_compared():
    verdict = loop_over_versions((8, 9), lambda version: "shared")
    assert "Produce/value/baseOffset" in [finding.cause for finding in verdict.findings]


def causes_after(case, change):
    """Return the causes for another server, whose responses are Kafka's after `change(step)`."""
    kafka = RecordedKafka()
    theirs = kafka.steps(case, is_guarded=True)[0]
    ours = [step._replace(outcome=change(copy.deepcopy(step))) for step in theirs]
    assert ours != theirs
    allowances = Allowances(Pair(kafka, kafka, {"": (kafka.serves(""),) * 2}))
    verdict = judge(CaseResult(case, [], [], [], "", Counter(), (ours, theirs)), allowances)
    return {finding.cause for finding in verdict.findings}


@pytest.mark.parametrize(
    ("case", "expected"),
    [("metadata.by_id", set()), ("metadata.describe_topic_partitions", {"DescribeTopicPartitions/order/partitions"})],
)
def test_the_order_of_partitions_counts_only_where_a_cursor_depends_on_it(case, expected):
    def reverse_partitions(step):
        for topic in step.outcome["topics"] if isinstance(step.outcome, dict) else ():
            topic["partitions"].reverse()
        return step.outcome

    assert causes_after(case, reverse_partitions) == expected


@pytest.mark.parametrize(
    ("steps", "winner", "is_allowed"),
    [(range(11, 15), "roundrobin", True), (range(11, 15), "sticky", False), ([2], "roundrobin", False)],
    ids=["tied", "no candidate", "one member"],
)
def test_either_protocol_may_win_a_tied_vote(steps, winner, is_allowed):
    def elect(step):
        if step.number in steps:
            step.outcome["protocolName"] = winner
            for member in step.outcome.get("members", ()):
                member["metadata"] = base64.b64encode(b"o").decode()
        return step.outcome

    assert (causes_after("groups.pending_member", elect) == set()) == is_allowed


def test_a_cosmetic_difference_hides_nothing():
    rows = [("Produce", 9, "t", produced(n, logStartOffset=-1), produced(0, logStartOffset=0)) for n in (0, 1)]
    assert ("Produce/value/baseOffset", "serious") in graded(ORDINARY, *rows)


def test_a_failed_preparation_is_a_finding_of_its_api():
    assert graded(ORDINARY, (STOPPED, 9, "t", produced(-1, 2), None)) == [("Produce/fails/CORRUPT_MESSAGE", "serious")]


def test_variables_may_have_other_numbers_but_must_stay_distinct():
    def ids(*numbers):
        pairs = zip(numbers, (1, 2), strict=True)
        return [("InitProducerId", 4, f"p{b}", *({"producerId": f"<producer {n}>"} for n in (a, b))) for a, b in pairs]

    assert graded(ORDINARY, *ids(2, 3)) == []
    assert graded(ORDINARY, *ids(1, 1)) == [("InitProducerId/value/producerId", "serious")]


def is_allowed(case, api, note, ours, theirs):
    allowances = Allowances(SimpleNamespace(left=None, right=None, served={"": ({}, {})}))
    left, right = ([Step(api, 1, note, outcome, (), 1)] for outcome in (ours, theirs))
    return not judge(CaseResult(case, [], [], [], "", Counter(), (left, right)), allowances).findings


@pytest.mark.parametrize(
    ("start", "ours", "theirs", "expected"),
    [
        (8, {"offset": 8}, {"offset": -1}, True),
        (8, {"offset": -1}, {"offset": 9}, True),
        (8, {"offset": 7}, {"offset": -1}, False),  # a deleted record
        (8, {"offset": 8}, {"offset": 9}, False),
        (8, {"offset": -1, "errorCode": errors.OFFSET_OUT_OF_RANGE}, {"offset": 9}, False),
        (0, {"offset": -1}, {"offset": 9}, False),
    ],
)
def test_retention_explains_only_whether_a_timestamp_is_found(start, ours, theirs, expected):
    outcomes = ({"topics": [{"name": "t", "partitions": [{"errorCode": 0, **row}]}]} for row in (ours, theirs))
    assert is_allowed("list_offsets.over_segments", "ListOffsets", f"from {start}, timestamp 5", *outcomes) == expected


@pytest.mark.parametrize(
    ("ours", "theirs", "expected"),
    [
        ([0, 3, 100, 2], [0, 4, 5000, None], True),
        ([errors.FENCED_MEMBER_EPOCH, 0, 0, None], [0, 4, 5000, None], False),
        ({"errorCode": errors.UNKNOWN_MEMBER_ID}, {"errorCode": 0}, False),
    ],
)
def test_a_share_group_may_assign_differently_but_must_not_fail(ours, theirs, expected):
    assert is_allowed("share_groups.share_consumers_share", "ShareGroupHeartbeat", "b joins", ours, theirs) == expected


def report_of(*rows):
    verdict, causes, card = verdict_of(ORDINARY, *rows), Causes(), Card(())
    causes.add(verdict.findings)
    card.add(
        ORDINARY, [], [], more={"unexplained": 1, "causes": {one.cause: {"versions": []} for one in verdict.findings}}
    )
    grades = dict.fromkeys(("serious", "unusual", "cosmetic"), 1)
    base = {"target": "one", "against": "kafka", "broken": {}, "suites": [], "grades": grades}
    return {**base, **card.as_json(), "causes": causes.as_json()}


def test_causes_are_ranked_and_fields_that_differ_together_are_one():
    cosmetic = ("Produce", 9, "a", produced(0, logStartOffset=-1), produced(0, logStartOffset=0))
    lost = ("Fetch", 11, "b", fetched([B], highWatermark=1), fetched([A, B], highWatermark=2))
    first, second = report_of(cosmetic, cosmetic, lost)["causes"]
    assert (first["id"], first["also"][0]["field"], second["responses"]) == ("Fetch/records/gap", "highWatermark", 2)
    assert first["command"] == f"klamm compat run --exchange {ORDINARY}:3"


def test_text_from_a_server_stays_text():
    report = report_of(("Fetch", 11, "t", fetched([(0, b"<script>\x1b[2J\x00")]), fetched([A])))
    assert "<script>" not in html.page(report)
    assert "<script>" in ElementTree.fromstring(junit.document(report)).find("*/*/failure").text
    assert ("<script>" in text.table(report), "\x1b" in text.table(report)) == (True, False)


def test_a_client_is_judged_by_the_versions_that_it_picks():
    advertised = {api: [0, 18] for api in ("ApiVersions", "Metadata", "Produce", "Fetch", "ListOffsets")}
    matrix = Matrix()
    for version in (7, 10, 13):
        matrix.add(ORDINARY, verdict_of(ORDINARY, ("Produce", version, "t", produced(version // 13), produced(0))))
    shown = matrix.as_json(advertised | {"InitProducerId": [0, 5]})
    produce = {row["client"]: row["uses"]["produce"]["verdict"] for row in shown["clients"]}
    assert (produce["java"], produce["librdkafka"], produce["kafkajs"]) == ("broken", "works", "works")
    verdicts = [row["verdict"] for row in shown["features"]]
    assert verdicts[:3] == ["broken", "not tested", "not advertised"]


def test_the_tables_name_existing_cases_and_steps():
    for case in NOTES:
        assert any(is_ordinary(case, step.request) for step in RecordedKafka().steps(case, is_guarded=True)[0]), case
    assert {feature_of(case) for case in all_cases() if case.startswith("everyday.") or case in NOTES} - {None} == set(
        FEATURES
    )


def test_fewer_steps_without_a_reason_are_a_finding():
    steps = [Step("Produce", 9, f"step {number}", produced(number), (), number) for number in (1, 2)]
    verdict = judge(CaseResult(ORDINARY, [], [], [], "", Counter(), (steps[:1], steps)), None)
    assert [finding.cause for finding in verdict.findings] == ["Produce/stuck"]


def run_with(causes, high=9, **row):
    """Return a report of one case. `causes` has the grade, the first and last step and the version, by id."""
    rows = {
        name: {
            "grade": grade,
            "responses": last - first + 1,
            "steps": [[first, last]],
            "versions": [[api, version, grade]],
        }
        for name, (grade, first, last, api, version) in causes.items()
    }
    case = {"case": "a.b", "equal": 8, "explained": 0, "unexplained": 2, "causes": rows, **row}
    options = {"against": "recorded", "short": False, "quick": False, "disposable": False, "strict": False}
    return {
        **options,
        "by_case": [case],
        "causes": [],
        "advertised": {"Produce": [3, high]},
        "broken": {},
        "suites": [],
    }


OLD = {"x": ("unusual", 1, 2, "Produce", 9)}
HIDING = run_with(OLD, compared_steps=[[1, 10]], not_counted={FOLLOWS: 4})


@pytest.mark.parametrize(
    ("before", "now", "is_worse"),
    [
        (run_with(OLD), run_with(OLD), False),
        (run_with(OLD), run_with({}, equal=10, unexplained=0), False),
        (run_with(OLD), run_with(OLD | {"y": ("cosmetic", 3, 3, "Produce", 9)}), True),
        (run_with(OLD), run_with(OLD | {"y": ("unusual", 3, 3, "frame", 0)}), True),
        (run_with(OLD), run_with({"x": ("serious", 1, 2, "Produce", 9)}), True),
        (run_with(OLD), run_with({"x": ("unusual", 1, 3, "Produce", 9)}), True),
        (run_with(OLD), run_with(OLD, high=8), True),
        (run_with(OLD), run_with(OLD | {"y": ("serious", 3, 3, "Produce", 10)}, high=10), False),
        (run_with(OLD), run_with(OLD, equal=7, cut="the server did not respond"), True),
        (run_with({}, unexplained=0), run_with({}, unexplained=1), True),
        (HIDING, run_with({"y": ("serious", 11, 12, "Produce", 9)}), False),
        (HIDING, run_with({"y": ("serious", 10, 12, "Produce", 9)}), True),
    ],
)
def test_what_is_worse_than_a_baseline(before, now, is_worse):
    assert bool(baseline.compared(before, now)["worse"]) == is_worse


def test_a_baseline_without_the_optional_keys_loads_and_excuses_nothing(tmp_path):
    saved = run_with(OLD)
    del saved["quick"]
    assert saved.keys().isdisjoint({"restart", "quick", "clients", "workload", "topic_settings"})
    (tmp_path / "baseline.json").write_text(json.dumps(saved))
    now = run_with({"x": ("serious", 1, 2, "Produce", 9)}) | {"restart": False, "quick": False}
    before = baseline.read(tmp_path / "baseline.json", now)
    assert [change["cause"] for change in baseline.compared(before, now)["worse"]] == ["x"]
    assert not baseline.compared(before, saved | {"restart": False})["worse"]


@pytest.mark.parametrize(("outcome", "is_worse"), [("passed", True), ("timed out", False), ("not run", False)])
def test_a_failed_library_is_worse_only_if_it_has_passed(outcome, is_worse):
    suite = {"suite": "java uses", "target": {}, "lost": {}}
    clients = [{"client": "java", "uses": {"produce": {"run": {"outcome": outcome}}}}]
    before = run_with(OLD) | {"suites": [suite], "clients": clients}
    now = before | {"suites": [suite | {"lost": {"produce": "an error"}}]}
    assert bool(baseline.compared(before, now)["worse"]) == is_worse


@pytest.mark.parametrize(("messages", "is_worse"), [(4, True), (5, True), (6, False)])
def test_new_wording_is_worse_unless_there_are_more_messages(messages, is_worse):
    """A run of fewer cases than in the baseline has fewer messages."""
    before = run_with(OLD) | {"texts": {"messages": 5}}
    now = before | {"texts": {"messages": messages}, "causes": [{"id": WORDING, "cases": [], "grade": "cosmetic"}]}
    assert bool(baseline.compared(before, now)["worse"]) == is_worse


@pytest.mark.parametrize(
    ("content", "message"),
    [
        (None, "cannot read"),
        ("{", "is not JSON"),
        ("[]", "not a report"),
        (json.dumps(run_with(OLD) | {"unfinished": True}), "did not finish"),
        (json.dumps(run_with(OLD) | {"against": "kafka"}), "the same --against"),
        (json.dumps(run_with(OLD) | {"short": True}), "the same --short"),
        (json.dumps(run_with(OLD) | {"quick": True}), "the same --quick"),
    ],
)
def test_an_unusable_baseline_is_refused(tmp_path, content, message):
    if content is not None:
        (tmp_path / "baseline.json").write_text(content)
    with pytest.raises(ValueError, match=message):
        baseline.read(tmp_path / "baseline.json", run_with(OLD))


def test_a_refused_retry_names_duplicates_as_its_effect():
    row = ("Produce", 7, "a retry of batch 2 of 6", produced(-1, errors.OUT_OF_ORDER_SEQUENCE_NUMBER), produced(1))
    (finding,) = verdict_of("everyday.five_batches_in_flight", row).findings
    assert "stores duplicates" in finding.effect
