"""Builds the report's feature table and client table, with verdicts such as "works" or "broken".

The client table has a verdict for each library and *use*. A use is a scenario such as producing or transactions.
"""

from __future__ import annotations

import re
from collections import Counter, defaultdict
from collections.abc import Iterable, Mapping, Sequence
from fnmatch import fnmatchcase
from typing import Any, Final, NamedTuple

from compat.clients.uses import FAILED, GROUP, KIP_848, PASSED, PRODUCE, TIMED_OUT
from compat.clients.uses import TRANSACTIONS as IN_TRANSACTIONS
from compat.clients.uses import USES as USES
from compat.kit.client_versions import Ranges, clients, negotiated
from compat.kit.findings.client_use import TOLERATED_BY_ALL
from compat.kit.findings.grades import Grade
from compat.kit.findings.judge import Finding, Verdict
from compat.kit.findings.mismatches import Kind
from compat.kit.findings.ordinary import LATER_CONNECTIONS, SETUP, is_occasional, is_ordinary, is_sent_by_default
from compat.kit.report import Cell, ClientRow, FeatureRow, LibraryRun, Report, UseCell, Verdicts
from klamm.kproto import errors
from klamm.kproto.apis import APIS

WORKS: Final = "works"
DIFFERS: Final = "works, but differs for unusual requests"
BROKEN: Final = "broken"
NOT_ADVERTISED: Final = "not advertised"
NOT_TESTED: Final = "not tested"


class Feature(NamedTuple):
    name: str
    kips: Sequence[int]
    apis: str
    """The APIs that the feature needs. `JoinGroup:5` means version 5 or later."""
    cases: str
    """Glob patterns for the test cases that cover this feature. A case belongs to the first matching feature."""


RECORDS: Final = Feature(
    "Produce and consume", (), "ApiVersions Metadata Produce:3 Fetch:4 ListOffsets",
    "everyday.produce_and_consume everyday.several_partitions everyday.long_poll api_versions.* produce.* fetch* "
    "list_offsets.* client_batches.* waiting_fetches.* metadata.by_* metadata.everything "
    "everyday.large_batch everyday.later_connection everyday.known_leader",
)  # fmt: skip
IDEMPOTENCE: Final = Feature(
    "Idempotent producers", (98, 360), "InitProducerId",
    "everyday.idempotence everyday.five_batches_in_flight producers.* produce.idempotence produce.sequences_wrap "
    "produce.unknown_producer produce.init_producer_id",
)  # fmt: skip
TRANSACTIONS: Final = Feature(
    "Transactions", (98, 447), "InitProducerId AddPartitionsToTxn AddOffsetsToTxn TxnOffsetCommit EndTxn",
    "everyday.transactions everyday.zombie_producer everyday.offsets_in_transactions everyday.retried_transaction "
    "transactions.* pending_offsets.* everyday.transaction_lookups",
)  # fmt: skip
CLASSIC_GROUPS: Final = Feature(
    "Classic groups and committed offsets", (62, 394),
    "FindCoordinator JoinGroup SyncGroup Heartbeat LeaveGroup OffsetCommit OffsetFetch",
    "everyday.rebalance everyday.committed_offsets everyday.offsets_of_several_partitions groups.* offsets.* "
    "subscriptions.* scenarios.* everyday.current_classic_member everyday.validated_position "
    "everyday.revoked_partition",
)  # fmt: skip
CONSUMER_GROUPS: Final = Feature(
    "Consumer groups", (848,), "ConsumerGroupHeartbeat OffsetCommit:9",
    "everyday.consumer_group everyday.current_consumer_member everyday.assigned_topic_id consumer_groups.*",
)  # fmt: skip
_SPECIFIC: Final = (
    IDEMPOTENCE,
    TRANSACTIONS,
    Feature("Produce with acks=0", (), "Produce:3", "everyday.acks_0 produce.acks"),
    Feature("Transactions, second protocol", (890,), "Produce:12 EndTxn:5", "everyday.transactions_v2*"),
    Feature("Compacted topics", (71, 135), "CreateTopics", "everyday.compacted_topic produce.compacted"),
    Feature("Fetch sessions", (227,), "Fetch:7", "fetch.session* fetch_kinds.sessions_*"),
    Feature("Static group members", (345,), "JoinGroup:5", "everyday.static_member groups.static_*"),
    CLASSIC_GROUPS,
    CONSUMER_GROUPS,
    Feature("Share groups", (932,), "ShareGroupHeartbeat ShareFetch ShareAcknowledge", "everyday.share_group share_*"),
    Feature("Streams groups", (1071,), "StreamsGroupHeartbeat", "streams_groups.*"),
    Feature("Creating and deleting topics", (4,), "CreateTopics DeleteTopics", "topics.* everyday.described_topic"),
    Feature("Topic settings", (133, 339), "DescribeConfigs", "configs.*"),
)
FEATURES: Final = (RECORDS, *_SPECIFIC)
_INCIDENTAL: Final = ("ApiVersions", "Metadata", "FindCoordinator")
"""APIs that clients use with every feature. Their responses do not count as evidence that a feature was tested."""
_KEY_API: Final = {PRODUCE: "Produce", GROUP: "JoinGroup", IN_TRANSACTIONS: "EndTxn", KIP_848: "ConsumerGroupHeartbeat"}
"""The essential API of each client scenario. A scenario is left out for a client library that lacks this API."""
_UNUSED_APIS: Final = {
    PRODUCE: ("Fetch", "ListOffsets"),
    GROUP: ("Produce",),
    IN_TRANSACTIONS: (),
    KIP_848: ("Produce",),
}
"""The APIs to ignore in each scenario's verdict, because a client never sends them in that scenario.

For example, producing depends on the `RECORDS` feature, which includes Fetch, but a producer does not fetch.
"""
_UNKNOWN_TAG: Final = re.compile("tag [0-9]+ is not valid for version")
_FLEXIBLE_SINCE: Final = {api.name: api.flexible for api in APIS.values()}


def feature_of(case: str) -> Feature | None:
    matches = (one for one in (*_SPECIFIC, RECORDS) if any(fnmatchcase(case, name) for name in one.cases.split()))
    return next(matches, None)


def _features_of_uses(client: Mapping[str, Any], advertised: Ranges) -> dict[str, list[Feature]]:
    falls_back = client.get("falls_back_without_idempotence") and "InitProducerId" not in advertised
    producer = [RECORDS, IDEMPOTENCE] if client["is_idempotent_by_default"] and not falls_back else [RECORDS]
    features = (producer, [RECORDS, CLASSIC_GROUPS], [RECORDS, IDEMPOTENCE, TRANSACTIONS], [RECORDS, CONSUMER_GROUPS])
    return dict(zip(USES, features, strict=True))


def add_failed_check(report: Report, feature: Feature, causes: Sequence[str], *, concerns_clients: bool) -> None:
    """Update the report's feature and client tables after a feature's check under load did not pass.

    The cells that depend on `feature` become "broken" if the check found bugs, whose ids are in `causes`. If the check
    merely did not finish, they become "not tested".
    """
    cells: list[Cell] = [row for row in report["features"] if row["feature"] == feature.name]
    for row in report["clients"] if concerns_clients else ():
        needs = _features_of_uses(clients()[row["client"]], report["advertised"])
        cells += [cell for use, cell in row["uses"].items() if feature in needs[use]]
    for cell in (cell for cell in cells if cell["verdict"] != NOT_ADVERTISED):
        if causes:
            cell |= {"verdict": BROKEN, "causes": sorted({*cell["causes"], *causes})}
        elif cell["verdict"] != BROKEN:
            cell["verdict"] = NOT_TESTED


def _needs(feature: Feature) -> dict[str, int]:
    return {api: int(lowest or 0) for api, _, lowest in (entry.partition(":") for entry in feature.apis.split())}


class _Seen(NamedTuple):
    """A summary of one difference from the reference, with what is needed to tell which features and clients it breaks.

    `request` is (test case name, request label).
    """

    cause: str
    grade: Grade
    api: str
    version: int
    request: tuple[str, str]
    would_fail_a_run: bool
    is_unknown_tag: bool
    """Whether the response is malformed only because it has a tagged field that its API version does not define."""


class Matrix:
    """Collects the findings of all test cases, and derives a verdict for each Kafka feature and client library."""

    def __init__(self) -> None:
        self._ordinary_steps: Counter[Feature | None] = Counter()
        self._findings: dict[Feature | None, set[_Seen]] = defaultdict(set)
        self._compared: dict[str, dict[tuple[str, str], set[int]]] = defaultdict(lambda: defaultdict(set))
        """The API versions in which each step was compared, as {API: {(case, step label): versions}}.

        It includes only the steps whose requests real clients send.
        """
        self._succeeded: set[tuple[str, int, tuple[str, str]]] = set()
        """The requests that real clients also send, and whose responses had no serious difference.

        Each is stored as (API, version, (case, step label)).
        """

    def add(self, case: str, verdict: Verdict) -> None:
        feature = feature_of(case)
        steps = [step for step, _ in verdict.steps if is_ordinary(case, step.request)]
        self._ordinary_steps[feature] += sum(step.api not in _INCIDENTAL for step in steps)
        failed = {one.target.number for one in verdict.findings if one.grade == Grade.SERIOUS}
        for step in steps:
            self._compared[step.api][case, step.request].add(step.version)
            if step.number not in failed:
                self._succeeded.add((step.api, step.version, (case, step.request)))
        for one in verdict.findings:
            step = one.target
            traits = _would_fail_a_run(one), bool(_UNKNOWN_TAG.match(step.detail))
            self._findings[feature].add(
                _Seen(one.cause, one.grade, step.api, step.version, (case, step.request), *traits)
            )

    def as_json(self, advertised: Mapping[str, Sequence[int]]) -> Verdicts:
        """Return the feature and client tables. `advertised` has the tested server's version range for each API."""
        return {
            "features": [self._feature(feature, advertised) for feature in FEATURES],
            "clients": [self._client(name, client, advertised) for name, client in clients().items()],
        }

    def _feature(self, feature: Feature, advertised: Mapping[str, Sequence[int]]) -> FeatureRow:
        needs = _needs(feature).items()
        missing = [
            f"{api} v{low}" if api in advertised else api for api, low in needs if advertised.get(api, (0, -1))[1] < low
        ]
        causes = {grade: _causes(self._findings[feature], grade) for grade in Grade}
        if missing:
            verdict = NOT_ADVERTISED
        elif causes[Grade.SERIOUS]:
            verdict = BROKEN
        elif not self._ordinary_steps[feature]:
            verdict = NOT_TESTED
        else:
            verdict = DIFFERS if causes[Grade.UNUSUAL] else WORKS
        cell: Cell = {"verdict": verdict, "missing": missing, "causes": [] if missing else causes[Grade.SERIOUS]}
        return {"feature": feature.name, "kips": list(feature.kips), **cell}

    def _client(self, name: str, client: Mapping[str, Any], advertised: Mapping[str, Sequence[int]]) -> ClientRow:
        cells = {
            use: self._use(name, features, _UNUSED_APIS[use], advertised)
            for use, features in _features_of_uses(client, advertised).items()
            if _KEY_API[use] in client["versions"]
        }
        return {"client": name, "version": client["version"], "uses": cells}

    def _use(self, name: str, features: Sequence[Feature], unused_apis: Sequence[str], advertised: Ranges) -> UseCell:
        """Predict whether a scenario, such as producing, works with the client library `name`.

        The prediction rests on the serious differences found in the API versions that this client would negotiate.
        """
        client = clients()[name]
        picked = negotiated(client["versions"], advertised)
        is_refused = client["versions"]["ApiVersions"][1] > advertised.get("ApiVersions", (0, 0))[1]
        if not is_refused:
            picked["ApiVersions"] = client["versions"]["ApiVersions"][1]
        needed = [api for feature in features for api in _needs(feature) if api not in unused_apis]
        missing = [api for api in dict.fromkeys(needed) if api not in picked]
        met = [
            one
            for feature in features
            for one in self._findings[feature]
            if one.grade == Grade.SERIOUS
            and one.api in picked.keys() - unused_apis
            and (is_refused or not _matters_only_after_refusal(one.request[0]))
            and is_sent_by_default(name, *one.request)
            and self._applies(one, picked[one.api])
        ]
        harmful = [one for one in met if not _tolerates(client, one)]
        causes = [] if missing else _causes(harmful, Grade.SERIOUS)
        is_tested = all(self._ordinary_steps[feature] for feature in features)
        verdict = NOT_ADVERTISED if missing else BROKEN if causes else WORKS if is_tested else NOT_TESTED
        beyond_a_run = {one.cause for one in harmful if not one.would_fail_a_run}
        cell: UseCell = {
            "verdict": verdict,
            "missing": missing,
            "causes": causes,
            "predicted": verdict,
            "refutable": [cause for cause in causes if cause not in beyond_a_run],
            "tolerated": sorted({one.cause for one in met} - {one.cause for one in harmful}),
        }
        if versions := {api: span for api, span in client["versions"].items() if api in missing and api in advertised}:
            cell["needed_versions"] = versions
        return cell

    def _applies(self, finding: _Seen, version: int) -> bool:
        """Return whether a difference that was found in one version of an API would affect a client using `version`."""
        if finding.would_fail_a_run and (finding.api, finding.version, finding.request) in self._succeeded:
            return False  # it failed only in a round with other versions of the other APIs, such as JoinGroup v0
        return finding.version in (version, self._stand_in(finding, version))

    def _stand_in(self, finding: _Seen, version: int) -> int:
        """Among the versions in which a finding's request was tested, return the best predictor for `version`.

        This is the nearest version with the same encoding, because many bugs affect only flexible versions. Setup
        requests are sent in just one version, so for them, every tested version of the same API is a candidate.
        """
        is_setup = finding.request[1] == SETUP
        compared = {finding.version} | {
            other
            for request, versions in self._compared[finding.api].items()
            for other in versions
            if is_setup or request == finding.request
        }
        flexible = _FLEXIBLE_SINCE[finding.api]
        return min(
            compared, key=lambda other: ((other >= flexible) != (version >= flexible), abs(other - version), other)
        )


def add_run(cell: UseCell, run: LibraryRun) -> None:
    """Update the report's verdict on one client library and scenario (`cell`) after a test with the real library.

    Until now, the verdict was only a prediction from the differences in the server's responses.

    - If the test passed, drop the problems that were predicted to fail it. The verdict is "broken" only if others
      remain, such as one that affects only retries.
    - If the test failed, the verdict becomes "broken", unless the server lacks a required API.
    - If the test timed out, "works" becomes "not tested", because the server or this machine may just be slow.
    """
    cell["run"] = run.copy()
    if run["outcome"] == PASSED:
        cell["causes"] = [cause for cause in cell["causes"] if cause not in cell.get("refutable", ())]
        cell |= {"verdict": BROKEN if cell["causes"] else WORKS, "missing": []}
    elif run["outcome"] == FAILED and not cell["missing"]:
        cell["verdict"] = BROKEN
    elif run["outcome"] == TIMED_OUT and cell["verdict"] == WORKS:
        cell["verdict"] = NOT_TESTED


def _matters_only_after_refusal(case: str) -> bool:
    """Return whether a case concerns a client only if the server has to refuse its first ApiVersions request."""
    return case.startswith("api_versions.") and case not in LATER_CONNECTIONS


def _tolerates(client: Mapping[str, Any], finding: _Seen) -> bool:
    is_skipped = finding.is_unknown_tag and client.get("skips_unknown_tags", False)
    return is_skipped or finding.cause in (*TOLERATED_BY_ALL, *client.get("tolerates", ()))


def _would_fail_a_run(finding: Finding) -> bool:
    """Return whether this difference should make even a short test with a real client library fail.

    That is so if a request fails outright, and clients always send it, not only in situations such as a retry.
    """
    kind, reference = finding.mismatch.kind, finding.mismatch.reference
    is_failure = kind in (Kind.FAILURE, Kind.STUCK, Kind.NULL) or (kind == Kind.ERROR and reference == errors.NONE)
    return is_failure and not is_occasional(finding.case, finding.target.request)


def _causes(findings: Iterable[_Seen], grade: Grade) -> list[str]:
    return sorted({one.cause for one in findings if one.grade == grade})
