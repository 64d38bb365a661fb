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
    """The responses of one API version."""

    api: str
    version: int


class CauseInCase(TypedDict):
    """Where one cause shows in one case."""

    grade: str
    responses: int
    steps: NumberRanges
    versions: list[list[Any]]
    """Rows of [API, version, grade]."""


class CaseFindings(TypedDict, total=False):
    """What judging a case adds to its row. Empty values are left out."""

    not_counted: dict[str, int]
    """The number of responses that do not count, by reason."""
    causes: dict[str, CauseInCase]
    compared_steps: NumberRanges


class CaseRow(Counts, CaseFindings):
    """The result of one case."""

    case: str
    known: list[int]
    """The numbers of the documented differences that it has shown."""
    cut: NotRequired[str]
    """Why it ended early."""
    skipped: NotRequired[dict[str, int]]
    """The number of skipped steps, by reason."""
    differences: NotRequired[list[str]]


class ExplainedTexts(TypedDict):
    """The error messages that one documented difference explains."""

    known: int
    messages: int
    distinct: int


class Texts(TypedDict):
    """The wording of error messages, in the responses in which both servers have sent one."""

    responses: int
    messages: int
    equal: int
    unexplained: int
    distinct: int
    distinct_equal: int
    explained: list[ExplainedTexts]
    differences: dict[str, list[str]]
    """Examples, by case."""


class Score(Counts):
    """The totals of all cases."""

    cases: int
    answers: int
    """The number of responses that count."""
    skipped: int
    not_counted: NotRequired[int]
    api_versions: list[VersionRow]
    by_case: list[CaseRow]
    differing: dict[str, dict[str, int]]
    """The most common unexplained differences, by API."""
    texts: NotRequired[Texts]


class ApiVersions(TypedDict):
    """Some versions of one API."""

    api: str
    versions: list[int]


class Coverage(TypedDict, total=False):
    """The API versions that the tested server advertises, that no case has requested, and that the server lacks."""

    advertised: dict[str, list[int]]
    """The lowest and the highest version, by API."""
    not_asked: list[ApiVersions]
    absent: list[ApiVersions]


class Example(TypedDict, total=False):
    """An exchange that shows a cause. In a report it has all keys, with "" or 0 for those that do not apply."""

    case: str
    step: int
    api: str
    version: int
    request: str
    path: str
    target: str
    reference: str


class MergedCause(TypedDict):
    """A difference that occurs only together with another cause."""

    id: str
    field: str


class Cause(TypedDict):
    """One kind of difference or anomaly. Only the causes of the workload have `anomalies` and `history`."""

    id: str
    grade: str
    summary: str
    effect: str
    example: Example
    command: str
    """The command line that repeats the example."""
    responses: int
    cases: list[str]
    versions: dict[str, list[int]]
    other_requests: list[str]
    also: list[MergedCause]
    anomalies: NotRequired[int]
    history: NotRequired[list[str]]


class UnconfirmedCause(TypedDict):
    """A difference that has appeared in only one of two runs, and does not count."""

    id: str
    case: str
    summary: str
    command: str


class HasCauses(TypedDict):
    """A row that names its serious causes by their ids."""

    causes: list[str]


class Cell(HasCauses):
    """The verdict on a feature, or on one use of a client."""

    verdict: str
    missing: list[str]
    """The required APIs that the server lacks."""


class FeatureRow(Cell):
    """The verdict on one feature of Kafka."""

    feature: str
    kips: list[int]


class LibraryRun(TypedDict):
    """The result of running a real library for one use."""

    outcome: str
    detail: str


class UseCell(Cell, total=False):
    """The verdict on one use of a client, such as producing."""

    predicted: str
    refutable: list[str]
    """The causes that a passing run rules out."""
    tolerated: list[str]
    """The serious causes that do not break this client."""
    run: LibraryRun


class ClientRow(TypedDict):
    """One row of the client table."""

    client: str
    version: str
    uses: dict[str, UseCell]


class Verdicts(TypedDict, total=False):
    """The feature table and the client table."""

    features: list[FeatureRow]
    clients: list[ClientRow]


class ShrunkRequest(TypedDict):
    """The smallest random request that shows a difference."""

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
    """What the kit learns while the two servers run."""

    reference: str
    target_name: str
    against_name: str
    prefix: str
    random: RandomSearch
    left_behind: str
    """A sentence about what the cleanup could not remove."""


class CaseResults(PairFacts, Score, Verdicts):
    """The part of the report that comes from the cases."""

    errors: NotRequired[dict[str, list[str]]]
    """The reference's error codes, by API."""
    broken: dict[str, str]
    """The parts of the run that could not finish, each with the reason."""
    left_out: int
    causes: NotRequired[list[Cause]]
    grades: NotRequired[dict[str, int]]
    allowed: NotRequired[dict[str, int]]
    """The number of differences that a correct server may have, by reason."""
    not_repeated: NotRequired[list[UnconfirmedCause]]
    needs_live_kafka: NotRequired[list[str]]


class SuiteCounts(TypedDict):
    """The result of a client suite on one server. `failed` and `skipped` have the reason for each test."""

    passed: int
    failed: dict[str, str]
    skipped: dict[str, str]


class SuiteRow(TypedDict):
    """A client suite, or the uses of one library."""

    suite: str
    version: str
    lost: dict[str, str]
    """The tests that should have passed, each with its failure."""
    gained: list[str]
    """The tests that pass, but are not on the suite's allow-list."""
    against: NotRequired[SuiteCounts]
    target: NotRequired[SuiteCounts]
    not_run: NotRequired[str]
    left_out: NotRequired[str]
    """Why some of its tests did not run."""


class CheckRow(HasCauses):
    """One check of the workload."""

    check: str
    guarantee: str
    result: str
    reason: str
    """Why it was not tested."""
    records: int
    transactions: int
    commits: int


class Workload(TypedDict):
    """The checks under load."""

    restarted_brokers: int
    checks: list[CheckRow]


class Change(TypedDict):
    """One change since the baseline. `cause` is an id, or ""."""

    case: str
    cause: str
    why: str


class Changes(TypedDict):
    """The comparison with a baseline. Only `worse` fails the run. `fixed` has the ids of causes."""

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
    """Whether the run had `--only`."""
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
