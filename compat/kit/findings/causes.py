"""Groups the findings of all test cases by cause, and ranks the causes by severity.

A finding is one difference in one response. A cause is the underlying problem, which may show in many responses.
"""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Iterable, Iterator, Mapping, Sequence
from typing import Final

from compat.harness.external import ExternalTarget
from compat.harness.topic_setup import settings_text
from compat.kit.differential.comparing import Difference
from compat.kit.differential.overlap import Request
from compat.kit.findings import record_sets
from compat.kit.findings.grades import Grade, rank
from compat.kit.findings.judge import Finding
from compat.kit.findings.mismatches import Kind
from compat.kit.findings.sentences import one_line, sentence, shown, values_of
from compat.kit.guard.client import Server
from compat.kit.report import Cause, Example, UnconfirmedCause
from klamm.kproto import errors
from klamm.system.addresses import address_text
from klamm.system.command_lines import join_command

WORDING: Final = "field/wording"
OUTAGE: Final = "server/gone"
UNREACHABLE: Final = "address/unreachable"
TOPIC_SETUP: Final = "setup/loses-records"
CREATE_TOPIC: Final = "CreateTopics"
"""The name to give `--exchange` in place of a test case, to repeat the kit's attempt to create its first topic.

For example, `--exchange CreateTopics:7` tries that in version 7.
"""
_CASES_WITH_ADDRESSES: Final = {
    "FindCoordinator": "everyday.committed_offsets",
    "DescribeCluster": "metadata.describe_cluster",
}
_OTHER_REQUESTS_MAX: Final = 4
_ABOUT_DATA: Final = (
    *record_sets.CONTENT,
    "consumedValues",
    "committedValues",
    "latestValues",
    "committedOffset",
    "baseOffset",
)


class Causes:
    """Collects a run's findings, grouped by cause, and turns them into the report's `causes` list.

    `rerun` is the command line that tests the same servers again. Each cause's reproduction command is built from it.
    """

    def __init__(self, rerun: str = "klamm compat run", is_against_kafka: bool = True) -> None:
        self._rerun, self._reference = rerun, "Kafka" if is_against_kafka else "the reference"
        self._findings: dict[str, list[Finding]] = defaultdict(list)
        self._of_the_server: list[Cause] = []

    def has(self, cause: str, grade: Grade = Grade.COSMETIC) -> bool:
        """Return whether the problem with the id `cause` has already been found, with severity `grade` or worse."""
        return cause in self._findings and rank(_example(self._findings[cause]).grade) <= rank(grade)

    def describe(self, finding: Finding) -> UnconfirmedCause:
        """Return the report entry for a difference that appeared in only one of a test case's two runs."""
        return {
            "id": finding.cause,
            "case": finding.case,
            "summary": sentence(finding, 1, self._reference),
            "command": self._command(finding),
        }

    def add_about_topics(self, target: object) -> None:
        """Add a problem to the report if the server lacks CreateTopics, or failed to create a simple topic.

        This does not change the counts of equal and differing responses.
        """
        if isinstance(target, ExternalTarget) and target.topics.failure:
            failed, working = target.topics.failed_version, target.topics.version
            effect = "Applications and tools cannot create their topics."
            if working < failed:
                effect = (
                    f"Clients that pick this version cannot create topics. The kit has used v{working}, which works."
                )
            example: Example = {
                "api": "CreateTopics",
                "version": failed,
                "target": one_line(target.topics.failure),
                "reference": "creates the topic",
            }
            command = f"{self._rerun} --exchange {CREATE_TOPIC}:{failed}"
            summary = f"CreateTopics v{failed} does not create a topic with one partition."
            self._of_the_server.append(
                cause_row("CreateTopics/unusable", Grade.SERIOUS, summary, effect, example, command)
            )
        if isinstance(target, ExternalTarget) and target.topics.lacks_create_topics:
            effect = "Admin clients cannot create topics. The kit has skipped the cases that choose a topic's settings."
            summary = "The server does not advertise CreateTopics."
            example = {"api": "ApiVersions", "target": "no CreateTopics", "reference": "CreateTopics"}
            command = f"{self._rerun} --exchange api_versions.advertised:1"
            self._of_the_server.append(
                cause_row("CreateTopics/missing", Grade.UNUSUAL, summary, effect, example, command)
            )

    def add_about_setup(self, failed: Mapping[str, str], replacement: Mapping[str, str], case: str) -> None:
        """Report that the server loses records with the kit's topic settings `failed`, as noticed in `case`."""
        summary = f"A topic with {settings_text(failed)} loses a record dated 2020."
        effect = (
            "A topic with default settings keeps a current record. "
            f"From the case {case} on, the kit used {settings_text(replacement) or 'default settings'}. "
            "Other causes that show missing records may be consequences of this one."
        )
        example: Example = {"api": "Fetch", "target": "no record", "reference": "the record"}
        command = self._rerun_with("--no-suites", "--only", case)
        self._of_the_server.append(cause_row(TOPIC_SETUP, Grade.SERIOUS, summary, effect, example, command))

    def add_about_addresses(self, server: Server) -> None:
        """Add a cause for each problem with the server's advertised addresses, such as an unreachable broker.

        Calling this again adds only the problems found since.
        """
        known = {row["id"] for row in self._of_the_server}
        for row in (*self._advertised_rows(server), *self._differing_rows(server)):
            if row["id"] not in known:
                known.add(row["id"])
                self._of_the_server.append(row)

    def _advertised_rows(self, server: Server) -> Iterator[Cause]:
        addresses = {node: address_text(*address) for node, address in sorted(server.brokers.items())}
        command = f"{self._rerun} --no-suites --only metadata.describe_cluster"
        if server.unreachable:
            lost = sorted(server.unreachable)
            listed = ", ".join(f"broker {node} at {addresses[node]}" for node in lost)
            summary = one_line(f"The server advertises {listed}, where the kit cannot reach it.")
            effect = (
                "Clients on this machine connect there after their first request, and fail. "
                f"The kit has gone on through {server.address(server.home)}."
            )
            target = one_line(f"{addresses[lost[0]]}: {server.unreachable[lost[0]]}")
            example: Example = {
                "api": "Metadata",
                "target": target,
                "reference": "an address at which the broker responds",
            }
            yield cause_row(UNREACHABLE, Grade.SERIOUS, summary, effect, example, command)
        elif server.unverified:
            listed = one_line(", ".join(addresses[node] for node in sorted(server.unverified)))
            summary = f"The server advertises {listed}, and the kit could not verify that this is the same server."
            effect = f"The check needs a new topic that Metadata lists. The kit has stayed on {server.bootstrap}."
            example = {"api": "Metadata", "target": listed, "reference": "the address that the client has used"}
            yield cause_row("address/unverified", Grade.COSMETIC, summary, effect, example, command)
        elif addresses and not any(map(server.is_bootstrap, server.brokers.values())):
            listed = one_line(", ".join(addresses.values()))
            summary = f"The server advertises {listed}, and not the given address {server.bootstrap}."
            effect = (
                f"That is normal for a load balancer. But if {server.bootstrap} is a proxy, "
                "clients bypass it after their first request, and so has the kit."
            )
            example = {"api": "Metadata", "target": listed, "reference": "the address that the client has used"}
            yield cause_row("address/not-the-given-one", Grade.COSMETIC, summary, effect, example, command)

    def _differing_rows(self, server: Server) -> Iterator[Cause]:
        for api, version, node_id, address, in_metadata in sorted(server.differing_addresses):
            summary = one_line(f"{api} gives {address} for broker {node_id}, but Metadata gives {in_metadata}.")
            # Only admin tools show DescribeCluster's addresses. Clients connect to those in the other responses.
            grade = Grade.UNUSUAL if api == "DescribeCluster" else Grade.SERIOUS
            effect = f"If {one_line(in_metadata)} is a proxy, a client that uses the other address bypasses it."
            example: Example = {
                "api": api,
                "version": version,
                "target": one_line(address),
                "reference": "Metadata's address",
            }
            only = f" --no-suites --only {_CASES_WITH_ADDRESSES[api]}" if api in _CASES_WITH_ADDRESSES else ""
            yield cause_row(f"address/{api}", grade, summary, effect, example, self._rerun + only)

    def add_wording(self, difference: Difference) -> None:
        """Report that error messages are worded differently, with `difference` as the example.

        Only the first call adds an entry. This does not change the counts of equal and differing responses.
        """
        if all(row["id"] != WORDING for row in self._of_the_server):
            case, number, api, version, note, path, ours, theirs = difference
            example: Example = {"case": case, "step": number, "api": api, "version": version, "request": note}
            example |= {"path": path.lstrip("."), "target": shown(ours), "reference": shown(theirs)}
            summary = f"Some error messages are worded differently than on {self._reference}."
            command = self._rerun_with("--exchange", f"{case}:{number}")
            effect = "Clients only display them. The JSON report lists them under texts."
            self._of_the_server.append(cause_row(WORDING, Grade.COSMETIC, summary, effect, example, command))

    def add_outage(self, case: str, others: Sequence[str] = (), request: Request | None = None) -> None:
        """Report that the server stopped responding during `case`.

        `others` are the cases that ran concurrently, and `request` is the first one that got no response.
        """
        summary = f"The server stopped responding during the case {case}."
        example: Example = {"case": case, "api": "ApiVersions", "target": "no response", "reference": "responds"}
        command = self._rerun_with("--no-suites", "--only", case)
        skip = join_command(["--skip", case])
        effect = f"A client can bring the server down. To run the remaining cases, add {skip}."
        if request and request.api != "frame":  # raw bytes have no API, and many of them never get a response
            summary += f" The first request without a response was {request.api} v{request.version}."
            example |= {"api": request.api, "version": request.version}
        if others:
            effect += f" Other cases that had not finished: {len(others)}."
        self._of_the_server.append(cause_row(OUTAGE, Grade.SERIOUS, summary, effect, example, command))

    def _command(self, finding: Finding) -> str:
        return self._rerun_with("--exchange", f"{finding.case}:{finding.target.number}")

    def _rerun_with(self, *words: str) -> str:
        return f"{self._rerun} {join_command(words)}"

    def add(self, findings: Iterable[Finding]) -> None:
        for finding in findings:
            # Only the mismatch is needed later, and whole responses can be large.
            target, reference = (
                finding.target._replace(outcome=None, sent=None),
                finding.reference._replace(outcome=None),
            )
            mismatch = finding.mismatch._replace(entries=({}, {}))
            self._findings[finding.cause].append(
                finding._replace(target=target, reference=reference, mismatch=mismatch)
            )

    def as_json(self) -> list[Cause]:
        """Return the report's list of problems, worst first.

        A problem that only ever occurs together with another one is merged into that one's entry.
        """
        merged: list[tuple[list[Finding], list[Finding]]] = []
        for findings in sorted(self._findings.values(), key=_order):
            main = next((pair for pair in merged if _is_part_of(findings, pair[0])), None)
            if main is None:
                merged.append((findings, []))
            else:
                main[1].append(_example(findings))
        rows = [*self._of_the_server, *(self._merged_row(findings, parts) for findings, parts in merged)]
        return sorted(rows, key=lambda row: rank(row["grade"]))

    def _merged_row(self, findings: list[Finding], parts: list[Finding]) -> Cause:
        example = _example(findings)
        step, versions = example.target, defaultdict(set)
        for finding in findings:
            versions[finding.target.api].add(finding.target.version)
        worst = [finding for finding in findings if finding.grade == example.grade]
        notes = dict.fromkeys(
            f"{one.case}: {one.target.request[:100]}" for one in worst if one.target.request != step.request
        )
        target, reference = values_of(example)
        exchange: Example = {"case": example.case, "step": step.number, "api": step.api, "version": step.version}
        exchange |= {
            "request": step.request,
            "path": example.mismatch.path.lstrip("."),
            "target": target,
            "reference": reference,
        }
        summary = sentence(example, len(versions), self._reference)
        return cause_row(example.cause, example.grade, summary, example.effect, exchange, self._command(example)) | {
            "responses": len(_steps(findings)),
            "cases": sorted({finding.case for finding in findings}),
            "versions": {api: sorted(numbers) for api, numbers in sorted(versions.items())},
            "other_requests": list(notes)[:_OTHER_REQUESTS_MAX],
            "also": [{"id": part.cause, "field": part.mismatch.field} for part in parts],
        }


def cause_row(cause: str, grade: Grade, summary: str, effect: str, example: Example, command: str) -> Cause:
    blank: Example = {"case": "", "step": 0, "api": "", "version": 0, "request": "", "path": ""}
    return {
        "id": cause,
        "grade": str(grade),
        "summary": summary,
        "effect": effect,
        "example": {**blank, **example},
        "command": command,
        "responses": 0,
        "cases": [],
        "versions": {},
        "other_requests": [],
        "also": [],
    }


def _example(findings: list[Finding]) -> Finding:
    """Among the differences that one problem caused, pick the one to show as its example in the report.

    This is the first of the most severe ones, preferably from a test case that imitates real clients (`everyday.*`).
    """
    return min(findings, key=lambda finding: (rank(finding.grade), not finding.case.startswith("everyday.")))


def _steps(findings: list[Finding]) -> set[tuple[str, int]]:
    return {(finding.case, finding.target.number) for finding in findings}


def _order(findings: list[Finding]) -> tuple[int, bool, int, int, str]:
    """Return the key by which a problem is sorted in the report, given the differences that it caused.

    Problems are sorted by severity. Among the serious ones, wrong data comes first. Then come the problems that affect
    the most test cases.
    """
    example = _example(findings)
    is_about_data = example.mismatch.kind == Kind.RECORDS or example.mismatch.field in _ABOUT_DATA
    cases = len({finding.case for finding in findings if finding.grade == example.grade})
    is_first = is_about_data and example.grade == Grade.SERIOUS
    return rank(example.grade), not is_first, -cases, -len(_steps(findings)), example.cause


def _is_part_of(findings: list[Finding], others: list[Finding]) -> bool:
    """Return whether `findings` are only a side effect of `others`.

    For example, a wrong end offset is a side effect of a lost record.
    """
    one, other = _example(findings), _example(others)
    if one.mismatch.kind == other.mismatch.kind == Kind.ERROR and other.mismatch.reference == errors.NONE:
        # A server that fails valid requests with an error also sends it where Kafka has another one.
        versions = [{(each.target.api, each.target.version) for each in group} for group in (findings, others)]
        return bool(one.mismatch.target == other.mismatch.target and versions[0] <= versions[1])
    if not {one.mismatch.kind, other.mismatch.kind}.isdisjoint((Kind.ERROR, Kind.FAILURE, Kind.STUCK)):
        return False
    if one.mismatch.is_beside_error and all(each.mismatch.field == other.mismatch.field for each in findings):
        return one.target.api == other.target.api
    if other.grade == Grade.COSMETIC:
        return _steps(findings) == _steps(others)
    return _steps(findings) <= _steps(others)
