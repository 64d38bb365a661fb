"""Answers "will my client work?": a verdict for each feature of Kafka, and for each client library."""

from __future__ import annotations

from collections import Counter, defaultdict
from collections.abc import Iterable, Mapping, Sequence
from fnmatch import fnmatchcase
from typing import Any, Final, NamedTuple

from compat.kit.client_versions import clients, negotiated
from compat.kit.findings.grades import Grade
from compat.kit.findings.judge import Verdict
from compat.kit.findings.ordinary import is_ordinary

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
    """Patterns for the names of its cases. A case belongs to the first feature that matches it."""


RECORDS: Final = Feature(
    "Produce and consume", (), "ApiVersions Metadata Produce:3 Fetch:4 ListOffsets",
    "everyday.produce_and_consume everyday.long_poll api_versions.* produce.* fetch* list_offsets.* client_batches.* "
    "waiting_fetches.* metadata.by_* metadata.everything",
)  # fmt: skip
IDEMPOTENCE: Final = Feature(
    "Idempotent producers", (98, 360), "InitProducerId",
    "everyday.idempotence producers.* produce.idempotence produce.sequences_wrap produce.unknown_producer "
    "produce.init_producer_id",
)  # fmt: skip
TRANSACTIONS: Final = Feature(
    "Transactions", (98, 447), "InitProducerId AddPartitionsToTxn AddOffsetsToTxn TxnOffsetCommit EndTxn",
    "everyday.transactions everyday.zombie_producer everyday.offsets_in_transactions transactions.* pending_offsets.*",
)  # fmt: skip
CLASSIC_GROUPS: Final = Feature(
    "Classic groups and committed offsets", (62, 394),
    "FindCoordinator JoinGroup SyncGroup Heartbeat LeaveGroup OffsetCommit OffsetFetch",
    "everyday.rebalance everyday.committed_offsets groups.* offsets.* subscriptions.* scenarios.*",
)  # fmt: skip
CONSUMER_GROUPS: Final = Feature(
    "Consumer groups", (848,), "ConsumerGroupHeartbeat OffsetCommit:9", "everyday.consumer_group consumer_groups.*"
)
_SPECIFIC: Final = (
    IDEMPOTENCE,
    TRANSACTIONS,
    Feature("Produce with acks=0", (), "Produce:3", "everyday.acks_0 produce.acks"),
    Feature("Transactions, second protocol", (890,), "Produce:12 EndTxn:5", "everyday.transactions_v2"),
    Feature("Compacted topics", (71, 135), "CreateTopics", "everyday.compacted_topic produce.compacted"),
    Feature("Fetch sessions", (227,), "Fetch:7", "fetch.session* fetch_kinds.sessions_*"),
    Feature("Static group members", (345,), "JoinGroup:5", "groups.static_*"),
    CLASSIC_GROUPS,
    CONSUMER_GROUPS,
    Feature("Share groups", (932,), "ShareGroupHeartbeat ShareFetch ShareAcknowledge", "everyday.share_group share_*"),
    Feature("Streams groups", (1071,), "StreamsGroupHeartbeat", "streams_groups.*"),
    Feature("Creating and deleting topics", (4,), "CreateTopics DeleteTopics", "topics.*"),
    Feature("Topic settings", (133, 339), "DescribeConfigs", "configs.*"),
)
FEATURES: Final = (RECORDS, *_SPECIFIC)
_INCIDENTAL: Final = ("ApiVersions", "Metadata", "FindCoordinator")
"""APIs whose responses alone do not show that a feature works."""
USES: Final = ("produce", "consume in a group", "transactions", "KIP-848 groups")


def feature_of(case: str) -> Feature | None:
    matches = (one for one in (*_SPECIFIC, RECORDS) if any(fnmatchcase(case, name) for name in one.cases.split()))
    return next(matches, None)


def _features_of_uses(client: Mapping[str, Any]) -> dict[str, list[Feature]]:
    producer = [RECORDS, IDEMPOTENCE] if client["is_idempotent_by_default"] else [RECORDS]
    features = (producer, [RECORDS, CLASSIC_GROUPS], [RECORDS, IDEMPOTENCE, TRANSACTIONS], [RECORDS, CONSUMER_GROUPS])
    return dict(zip(USES, features, strict=True))


def add_failed_check(
    report: dict[str, Any], feature: Feature, causes: Sequence[str], *, concerns_clients: bool
) -> None:
    """Correct the verdicts that depend on a feature whose check under load has failed, or has not run to its end."""
    cells = [row for row in report["features"] if row["feature"] == feature.name]
    for row in report["clients"] if concerns_clients else ():
        needs = _features_of_uses(clients()[row["client"]])
        cells += [cell for use, cell in row["uses"].items() if feature in needs[use]]
    for cell in (cell for cell in cells if cell["verdict"] != NOT_ADVERTISED):
        if causes:
            cell |= {"verdict": BROKEN, "causes": sorted({*cell["causes"], *causes})}
        elif cell["verdict"] != BROKEN:
            cell["verdict"] = NOT_TESTED


def _needs(feature: Feature) -> dict[str, int]:
    return {api: int(lowest or 0) for api, _, lowest in (entry.partition(":") for entry in feature.apis.split())}


class _Seen(NamedTuple):
    """A finding without its values. `request` is the case and the step's note."""

    cause: str
    grade: Grade
    api: str
    version: int
    request: tuple[str, str]


class Matrix:
    """Collects the verdicts of all cases by feature."""

    def __init__(self) -> None:
        self._ordinary_steps: Counter[Feature | None] = Counter()
        self._findings: dict[Feature | None, set[_Seen]] = defaultdict(set)
        self._compared: set[tuple[str, int, tuple[str, str]]] = set()
        """The API, version and request of each ordinary step that counts."""

    def add(self, case: str, verdict: Verdict) -> None:
        feature = feature_of(case)
        steps = [step for step, _ in verdict.steps if is_ordinary(case, step.request)]
        self._ordinary_steps[feature] += sum(step.api not in _INCIDENTAL for step in steps)
        self._compared |= {(step.api, step.version, (case, step.request)) for step in steps}
        for one in verdict.findings:
            step = one.target
            self._findings[feature].add(_Seen(one.cause, one.grade, step.api, step.version, (case, step.request)))

    def as_json(self, advertised: Mapping[str, Sequence[int]]) -> dict[str, Any]:
        """`advertised` has the lowest and highest version of each API on the tested server."""
        return {
            "features": [self._feature(feature, advertised) for feature in FEATURES],
            "clients": [self._client(name, client, advertised) for name, client in clients().items()],
        }

    def _feature(self, feature: Feature, advertised: Mapping[str, Sequence[int]]) -> dict[str, Any]:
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
        row = {"feature": feature.name, "kips": list(feature.kips), "verdict": verdict, "missing": missing}
        return row | {"causes": [] if missing else causes[Grade.SERIOUS]}

    def _client(self, name: str, client: Mapping[str, Any], advertised: Mapping[str, Sequence[int]]) -> dict[str, Any]:
        producer = [RECORDS, IDEMPOTENCE] if client["is_idempotent_by_default"] else [RECORDS]
        uses = (producer, [RECORDS, CLASSIC_GROUPS], [RECORDS, IDEMPOTENCE, TRANSACTIONS], [RECORDS, CONSUMER_GROUPS])
        unused = (("Fetch", "ListOffsets"), ("Produce",), (), ("Produce",))
        cells = {
            use: self._use(features, ignored, client, advertised)
            for use, features, ignored in zip(USES, uses, unused, strict=True)
            if CONSUMER_GROUPS not in features or "ConsumerGroupHeartbeat" in client["versions"]
        }
        return {"client": name, "version": client["version"], "uses": cells}

    def _use(
        self,
        features: Sequence[Feature],
        unused_apis: Sequence[str],
        client: Mapping[str, Any],
        advertised: Mapping[str, Sequence[int]],
    ) -> dict[str, Any]:
        """Predict one use of a client from the serious findings in the API versions that the client would pick."""
        versions = client["versions"]
        picked = negotiated(versions, advertised)
        if versions["ApiVersions"][1] <= advertised.get("ApiVersions", (0, 0))[1]:
            unused_apis = [*unused_apis, "ApiVersions"]  # the server never has to refuse the client's first request
        needed = [api for feature in features for api in _needs(feature) if api not in unused_apis]
        missing = [api for api in dict.fromkeys(needed) if api not in picked]
        findings = (one for feature in features for one in self._findings[feature] if one.api in picked)
        # A finding in another version applies too, unless the same request was compared in the client's version.
        met = (
            one
            for one in findings
            if one.api not in unused_apis
            and (one.version == picked[one.api] or (one.api, picked[one.api], one.request) not in self._compared)
        )
        harmless = "ApiVersions/malformed-response" if client.get("survives_a_malformed_refusal") else ""
        causes = [cause for cause in _causes(met, Grade.SERIOUS) if cause != harmless]
        is_tested = all(self._ordinary_steps[feature] for feature in features)
        verdict = NOT_ADVERTISED if missing else BROKEN if causes else WORKS if is_tested else NOT_TESTED
        return {"verdict": verdict, "missing": missing, "causes": [] if missing else causes}


def _causes(findings: Iterable[_Seen], grade: Grade) -> list[str]:
    return sorted({one.cause for one in findings if one.grade == grade})
