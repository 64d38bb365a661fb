"""The JSON report of `klamm compat run`. `Report` is the whole file, and the other types are its parts.

The format is public: keys may be added, but must keep their meaning. The kit also reads the reports of earlier
releases, for `--baseline` and `--resume`. So a key is optional if some runs or some releases do not write it.
"""

from __future__ import annotations

from typing import Any, NotRequired, TypedDict

NumberRanges = list[list[int]]
"""Sorted [first, last] pairs. For example, 1, 2, 3, 7 is [[1, 3], [7, 7]]."""


class Counts(TypedDict):
    """The number of responses that are equal, that differ for a documented reason, and that differ without one."""

    equal: int
    explained: int
    unexplained: int


class VersionRow(Counts):
    """The counts of equal and differing responses for one version of one API."""

    api: str
    version: int


class CauseInCase(TypedDict):
    """How one problem shows in one test case: its worst severity, and the affected responses and API versions."""

    grade: str
    responses: int
    steps: NumberRanges
    versions: list[list[Any]]
    """The API versions in which the cause appears, as rows of [API name, version, severity such as "serious"]."""


class CaseFindings(TypedDict, total=False):
    """The optional keys of a test case's result: the problems found, and which responses were compared.

    A key is left out if its value is empty.
    """

    not_counted: dict[str, int]
    """The number of responses excluded from the score, by reason, e.g. because an earlier step had diverged."""
    causes: dict[str, CauseInCase]
    compared_steps: NumberRanges


class CaseRow(Counts, CaseFindings):
    """The result of one test case: its counts of equal and differing responses, and the problems found."""

    case: str
    known: list[int]
    """The documented differences that the case showed, by their numbers in docs/reference/differences.md."""
    cut: NotRequired[str]
    """Why the case ended early."""
    skipped: NotRequired[dict[str, int]]
    """The number of skipped steps, by reason."""
    differences: NotRequired[list[str]]


class ExplainedTexts(TypedDict):
    """Counts the error messages that differ between the two servers because of one documented difference.

    `known` is its number in docs/reference/differences.md. `messages` counts every occurrence, and `distinct` counts
    each of the reference's messages once.
    """

    known: int
    messages: int
    distinct: int


class Texts(TypedDict):
    """Counts how many error messages have the same wording, in responses where both servers sent a message."""

    responses: int
    messages: int
    equal: int
    unexplained: int
    distinct: int
    distinct_equal: int
    explained: list[ExplainedTexts]
    differences: dict[str, list[str]]
    """Examples of differently worded messages, by case."""


class Totals(Counts):
    """The counts of equal and differing responses over all test cases."""

    cases: int
    answers: int
    """The number of responses that were compared and count towards the score."""
    skipped: NotRequired[int]
    not_counted: NotRequired[int]


class Score(Totals):
    """The totals, with the counts by API version and by case."""

    api_versions: list[VersionRow]
    by_case: list[CaseRow]
    differing: dict[str, dict[str, int]]
    """The most common unexplained differences, by API."""
    texts: NotRequired[Texts]


class ApiVersions(TypedDict):
    """An API name with a list of its versions, for example those that went untested."""

    api: str
    versions: list[int]


class Coverage(TypedDict, total=False):
    """Which API versions the tested server advertises, which of them went untested, and which it lacks."""

    advertised: dict[str, list[int]]
    """The lowest and the highest version, by API."""
    not_asked: list[ApiVersions]
    absent: list[ApiVersions]


class Example(TypedDict, total=False):
    """A request and both servers' results, to illustrate a cause.

    In a report it has all keys, with "" or 0 for those that do not apply.
    """

    case: str
    step: int
    api: str
    version: int
    request: str
    path: str
    target: str
    reference: str


class MergedCause(TypedDict):
    """A difference that is listed under another cause's `also`, because it never occurs without that cause."""

    id: str
    field: str


class Cause(TypedDict):
    """One problem of the tested server, which may show in many responses.

    Only problems found under load have `anomalies` (how often it occurred) and `history` (the events that led to it).
    """

    id: str
    grade: str
    summary: str
    effect: str
    example: Example
    command: str
    """A command line that reproduces this problem."""
    responses: int
    cases: list[str]
    versions: dict[str, list[int]]
    other_requests: list[str]
    also: list[MergedCause]
    anomalies: NotRequired[int]
    history: NotRequired[list[str]]


class UnconfirmedCause(TypedDict):
    """A difference that appeared in only one of a case's two runs, so timing may have caused it.

    The report lists it under `not_repeated`, and does not blame the server for it.
    """

    id: str
    case: str
    summary: str
    command: str


class HasCauses(TypedDict):
    """A report row with a `causes` list: the ids of the serious problems that affect it."""

    causes: list[str]


class Cell(HasCauses):
    """A verdict in the report, such as "works" or "broken", on a Kafka feature or on one use of a client library."""

    verdict: str
    missing: list[str]
    """The required APIs that the server lacks."""
    needed_versions: NotRequired[dict[str, list[int]]]
    """A client's lowest and highest version of each API in `missing` that the server has only in other versions."""


class FeatureRow(Cell):
    """Whether one Kafka feature, such as transactions, works on the tested server."""

    feature: str
    kips: list[int]


class LibraryRun(TypedDict):
    """The result of running one scenario, such as producing, with a real client library."""

    outcome: str
    detail: str


class UseCell(Cell, total=False):
    """The verdict on one scenario, such as producing, for one client library."""

    predicted: str
    refutable: list[str]
    """The ids of the problems that should make the real client library fail in this scenario.

    If the library passes anyway, they are removed from `causes`.
    """
    tolerated: list[str]
    """The ids of the serious causes that occur in this scenario, but that this client tolerates."""
    run: LibraryRun


class ClientRow(TypedDict):
    """The results for one client library: whether each scenario, such as producing, works with the tested server."""

    client: str
    version: str
    uses: dict[str, UseCell]


class Verdicts(TypedDict, total=False):
    """The report's two tables of what works with the tested server: one by Kafka feature, and one by client library."""

    features: list[FeatureRow]
    clients: list[ClientRow]


class ShrunkRequest(TypedDict):
    """A random request that got different responses, reduced to the smallest form that still does."""

    api: str
    version: int
    request: str
    differences: list[str]


class RandomSearch(TypedDict):
    """The result of `--random`."""

    seed: int
    requests: int
    smallest: list[ShrunkRequest]


class PairFacts(Coverage, total=False):
    """The report's details about the two servers, collected while they are running."""

    reference: str
    target_name: str
    against_name: str
    prefix: str
    topic_settings: dict[str, str]
    """The settings that the kit added to the topics of the cases on a running server."""
    random: RandomSearch
    left_behind: str
    """A sentence that lists the test resources, such as topics, that the kit could not delete from the server."""


class CaseResults(PairFacts, Score, Verdicts):
    """The part of the report that comes from comparing the two servers' responses in the protocol test cases."""

    errors: NotRequired[dict[str, list[str]]]
    """The names of the error codes that the reference server returned during the run, by API."""
    broken: dict[str, str]
    """The parts of the run that could not finish, each with the reason."""
    left_out: int
    causes: NotRequired[list[Cause]]
    grades: NotRequired[dict[str, int]]
    allowed: NotRequired[dict[str, int]]
    """How many responses had a harmless difference, such as one due to server settings, by reason."""
    not_repeated: NotRequired[list[UnconfirmedCause]]
    needs_live_kafka: NotRequired[list[str]]


class SuiteCounts(TypedDict):
    """The result of a client test suite on one server. `failed` and `skipped` map test names to reasons."""

    passed: int
    failed: dict[str, str]
    skipped: dict[str, str]


class SuiteRow(TypedDict):
    """The results of one client test suite, or of one library's scenarios."""

    suite: str
    version: str
    lost: dict[str, str]
    """The tests that are required to pass but did not, each with its failure message."""
    gained: list[str]
    """The tests that passed, but are not yet on the suite's list of tests that must pass."""
    against: NotRequired[SuiteCounts]
    target: NotRequired[SuiteCounts]
    not_run: NotRequired[str]
    left_out: NotRequired[str]
    """The reason if some of the suite's tests were not run."""


class CheckRow(HasCauses):
    """The result of checking one guarantee under load."""

    check: str
    guarantee: str
    result: str
    reason: str
    """Why the load test could not be completed, or ""."""
    records: int
    transactions: int
    commits: int


class Workload(TypedDict):
    """The results of the checks that run under load."""

    restarted_brokers: int
    topic_settings: NotRequired[dict[str, str]]
    checks: list[CheckRow]


class Change(TypedDict):
    """One difference from the baseline report, which is an earlier run's result.

    `cause` is the id of the related problem in the report's `causes`, or "" if there is none.
    """

    case: str
    cause: str
    why: str


class Changes(TypedDict):
    """What has changed since the baseline report.

    Only the regressions in `worse` make the run fail. `fixed` has the ids of the problems that are gone.
    """

    worse: list[Change]
    fixed: list[str]
    new: NotRequired[list[Change]]


class Options(TypedDict):
    """The run's command-line options."""

    target: str
    against: str
    short: bool
    quick: NotRequired[bool]
    is_part: bool
    """Whether the run was limited to some of the tests with `--only`."""
    restart: NotRequired[bool]
    disposable: NotRequired[bool]
    strict: NotRequired[bool]


class Report(Options, CaseResults):
    """The whole report."""

    suites: list[SuiteRow]
    workload: NotRequired[Workload]
    accepts_old_librdkafka_scram: NotRequired[bool]
    baseline: NotRequired[Changes]
    unfinished: NotRequired[bool]
    """True until the run ends. `--resume` continues such a report."""


def response_count(counts: Counts) -> int:
    """Return the number of responses that were compared."""
    return counts["equal"] + counts["explained"] + counts["unexplained"]
