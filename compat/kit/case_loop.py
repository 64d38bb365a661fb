"""Runs the selected test cases on both servers, grades the differences, and builds that part of the report."""

from __future__ import annotations

from collections import Counter
from collections.abc import Callable, Iterable, Mapping, Sequence
from functools import partial
from itertools import groupby
from typing import Final, NamedTuple

from compat.harness.external import ExternalTarget
from compat.harness.providers import KLAMM_PROFILES
from compat.harness.releases import RELEASES
from compat.kit import case_order, pairs
from compat.kit.case_comparison import CaseResult, warm_up
from compat.kit.case_runner import Attempt, CaseRunner
from compat.kit.coverage import Errors, coverage
from compat.kit.differential.card import Card
from compat.kit.differential.cases import SPECIAL, CaseFunction
from compat.kit.differential.comparing import Difference, compare
from compat.kit.differential.known import KNOWN, explanation
from compat.kit.differential.recorded import RECORDED, RecordedKafka
from compat.kit.differential.run import NEEDS_LIVE_KAFKA
from compat.kit.differential.step import Skipped, Step
from compat.kit.findings.allowances import Allowances
from compat.kit.findings.causes import UNREACHABLE, Causes
from compat.kit.findings.grades import Grade, rank
from compat.kit.findings.judge import Finding, Verdict, judge
from compat.kit.findings.mismatches import Kind, Mismatch
from compat.kit.matrix import BROKEN, Matrix
from compat.kit.random_search import search
from compat.kit.report import CaseFindings, CaseResults, CauseInCase, ClientRow, PairFacts, UnconfirmedCause, Verdicts
from compat.kit.setup_check import RECORD_APIS
from klamm.kproto.release import KAFKA_VERSION

_SLOW_S: Final = 3.0
"""A test case that takes longer than this is assumed to be mostly waiting, so its rerun can overlap with others."""


class RandomRequests(NamedTuple):
    """The options of `--random`: how many random requests to send per API version, the seed, and the APIs."""

    count_per_version: int
    seed: int
    apis: Sequence[str]


def is_klamm_against_kafka(wanted: pairs.PairSpec) -> bool:
    """Return whether this run compares klamm with Kafka, so that klamm's documented differences are expected."""
    return wanted.left in KLAMM_PROFILES and not wanted.has_address and wanted.right.startswith(("kafka", RECORDED))


def reference_name(name: str) -> str:
    """Return the full name of a reference, such as "Kafka 3.9.1" for `kafka-3.9`."""
    if name == RECORDED:
        return RecordedKafka.name
    release = RELEASES.get(name.removeprefix("kafka-"))
    return f"Kafka {KAFKA_VERSION}" if name == "kafka" else f"Kafka {release.version}" if release else name


def allowances_for(wanted: pairs.PairSpec, pair: pairs.Pair) -> Allowances | None:
    """Return the rules for which differences are allowed, or None if the responses must match exactly.

    An exact match is required with `--strict`, and when the kit gives both servers the same configuration.
    """
    is_identical = {wanted.left, wanted.right} <= {*KLAMM_PROFILES, "kafka", RECORDED}
    return None if is_identical or wanted.is_strict else Allowances(pair)


class CaseLoop:
    """Runs the test cases on the tested server and the reference, and collects the results for the report.

    `rerun` is the command line that repeats this run's setup. Each difference's reproduction command is built from it.
    """

    def __init__(self, wanted: pairs.PairSpec, is_short: bool, rerun: str, note: Callable[[str], None]) -> None:
        self._wanted, self._is_short, self._note = wanted, is_short, note
        self._known = KNOWN if is_klamm_against_kafka(wanted) else ()
        is_kafka = ":" not in wanted.right and wanted.right not in KLAMM_PROFILES
        self._card, self._errors, self._causes, self._matrix = (
            Card(self._known),
            Errors(),
            Causes(rerun, is_kafka),
            Matrix(),
        )
        self._broken: dict[str, str] = {}
        self._allowed: Counter[str] = Counter()
        self._not_repeated: list[UnconfirmedCause] = []
        self._needs_live_kafka: list[str] = []
        self._announced: set[str] = set()

    def run(self, cases: Mapping[str, CaseFunction], random: RandomRequests) -> CaseResults:
        """Run the test cases on both servers, send any `--random` requests, and return the results for the report."""
        wanted, card = self._wanted, self._card
        report: PairFacts = {"reference": reference_name(wanted.right)}
        usual = [name for name in cases if name not in SPECIAL]
        if usual or random.count_per_version:
            with pairs.running(wanted, ends=self._broken) as pair:
                report |= {"target_name": pair.left.name, "against_name": pair.right.name}
                if prefix := pair.plan().prefix:
                    report["prefix"] = prefix
                    self._note(f"the cases change only what begins with {prefix}, and remove it at the end\n")
                self._causes.add_about_topics(pair.left)
                self._add_addresses(pair)
                self._run_cases(pair, {name: cases[name] for name in usual})
                self._add_addresses(pair)
                if isinstance(pair.left, ExternalTarget):
                    report["topic_settings"] = pair.left.topics.overrides
                if random.count_per_version:
                    report["random"] = search(
                        pair, card, random.count_per_version, random.seed, self._note, random.apis
                    )
                report = {**report, **coverage(pair, card)}
            if isinstance(pair.left, ExternalTarget) and pair.left.left_behind:
                report["left_behind"] = pair.left.left_behind
        for kind, settings in pairs.KINDS.items():
            special = {name: case for name, case in cases.items() if SPECIAL.get(name) == kind}
            if special and wanted.has_address:
                for name in special:
                    card.add(name, [], [], "it takes a broker with settings of its own")
            elif special:
                with pairs.running(wanted, settings, self._broken) as pair:
                    self._run_cases(pair, special)
        causes = self._causes.as_json()
        verdicts: Verdicts = self._matrix.as_json(report["advertised"]) if "advertised" in report else {}
        if any(cause["id"] == UNREACHABLE for cause in causes):
            _break_all_clients(verdicts["clients"], UNREACHABLE)
        return {
            **report,
            **card.as_json(),
            "errors": self._errors.as_json(),
            "broken": self._broken,
            "left_out": len(cases) - card.cases,
            "causes": causes,
            "grades": {str(grade): sum(cause["grade"] == grade for cause in causes) for grade in Grade},
            **verdicts,
            "allowed": dict(self._allowed.most_common()),
            "not_repeated": self._not_repeated,
            "needs_live_kafka": self._needs_live_kafka,
        }

    def _add_addresses(self, pair: pairs.Pair) -> None:
        """Check the server's advertised addresses, and print the problems found outside the test cases.

        Those are address problems, and serious ones such as a failure to create topics.
        """
        if isinstance(pair.left, ExternalTarget):
            self._causes.add_about_addresses(pair.left.server)
        for row in self._causes.as_json():
            if not row["cases"] and (row["grade"] == Grade.SERIOUS or row["id"].startswith("address/")):
                self._announce(row["id"], f"[{row['grade']}] {row['summary']}")

    def _announce(self, cause: str, line: str) -> None:
        if cause not in self._announced:
            self._announced.add(cause)
            self._note(f"{line}\n")

    def _run_cases(self, pair: pairs.Pair, cases: Mapping[str, CaseFunction]) -> None:
        warm_up(pair)
        allowances = allowances_for(self._wanted, pair)
        runner = CaseRunner(pair, cases, self._is_short)
        finished: set[str] = set()

        def show(ran: CaseResult) -> None:
            finished.add(ran.name)
            for one in self._new_findings(ran, allowances):
                if runner.setup_check and one.target.api in RECORD_APIS:
                    runner.setup_check.begin()
                if one.grade == Grade.SERIOUS:
                    summary = self._causes.describe(one)["summary"]
                    self._announce(one.cause, f"[serious, not yet confirmed] {ran.name}: {summary}")
            self._note(f"{len(finished)}/{len(cases)} {ran.name}")

        for stage in case_order.in_order(cases):
            self._run_stage(runner, stage, allowances, show)
            if runner.outage:
                case, others, request = runner.outage
                self._broken[case] = f"{pair.left.name} was gone after this case; the rest was not asked"
                self._causes.add_outage(case, others, request)
                break

    def _run_stage(
        self,
        runner: CaseRunner,
        names: Sequence[str],
        allowances: Allowances | None,
        show: Callable[[CaseResult], None],
    ) -> None:
        """Run the named cases, and record their results in the order of `names`.

        The cases that are independent of each other run first, concurrently. The others then run one at a time.
        """
        firsts = runner.run([name for name in names if case_order.may_overlap(name)], show)
        confirmed = self._confirm_slow_ones(runner, [firsts[name] for name in names if name in firsts], allowances)
        for name in names:
            if name not in firsts and not runner.outage:
                firsts |= runner.run([name], show)
            if (first := firsts.pop(name, None)) is None:
                continue
            unconfirmed_before = len(self._not_repeated)
            ran, verdict = self._settle(runner, first, confirmed.get(name, set()), allowances)
            has_differed = bool(verdict.findings or self._not_repeated[unconfirmed_before:])
            if has_differed and not runner.outage:
                self._check_setup(runner, name)
                if first.topic_settings != runner.topic_settings:  # the old settings may explain every difference
                    del self._not_repeated[unconfirmed_before:]
                    ran, verdict = self._settle(runner, runner.run([name], show)[name], set(), allowances)
            self._add(ran, verdict, allowances)
            runner.count_silences(ran)
            if allowances:
                allowances.causes |= {finding.cause for finding in verdict.findings}

    def _settle(
        self, runner: CaseRunner, first: Attempt, confirmed: set[str], allowances: Allowances | None
    ) -> tuple[CaseResult, Verdict]:
        """Judge a case. Run it again if it shows a new cause that is not `confirmed`, and timing could explain it."""
        verdict = self._judge(first.result, allowances)
        unconfirmed = {one.cause for one in verdict.findings if self._is_new(one)} - confirmed
        may_be_timing = self._wanted.has_address or first.has_overlapped
        if unconfirmed and may_be_timing and not runner.outage:
            second = runner.repeat([first], {})[first.result.name]
            if not runner.outage:
                return self._confirmed((first.result, second), allowances)
        return first.result, verdict

    def _check_setup(self, runner: CaseRunner, case: str) -> None:
        """Report and correct the kit's topic settings if the server loses records with them."""
        if runner.setup_check and (failed := runner.setup_check.correct()):
            self._causes.add_about_setup(failed, runner.topic_settings, case)

    def _confirm_slow_ones(
        self, runner: CaseRunner, firsts: Sequence[Attempt], allowances: Allowances | None
    ) -> dict[str, set[str]]:
        """Rerun the slow test cases that found a new problem, to confirm it. Return the problem ids seen, by case name.

        The cases run concurrently, because they mostly wait. To save time, each rerun stops as soon as it has repeated
        the requests at which the new problems first appeared.
        """
        last_steps: dict[str, int] = {}
        causes: set[tuple[str, Grade]] = set()
        for first in firsts:
            findings = self._new_findings(first.result, allowances)
            steps = {(one.cause, one.grade): one.target.number for one in reversed(findings)}
            if (new := steps.keys() - causes) and first.seconds > _SLOW_S:
                last_steps[first.result.name] = max(steps[each] for each in new)
            causes |= {(cause, milder) for cause, grade in steps for milder in Grade if rank(milder) >= rank(grade)}
        if not last_steps or runner.outage:
            return {}
        seconds = runner.repeat([first for first in firsts if first.result.name in last_steps], last_steps)
        if runner.outage:
            return {}
        return {name: {one.cause for one in self._judge(ran, allowances).findings} for name, ran in seconds.items()}

    def _judge(self, ran: CaseResult, allowances: Allowances | None) -> Verdict:
        return judge(ran, allowances, partial(self._is_known, ran.name))

    def _is_new(self, finding: Finding) -> bool:
        return not self._causes.has(finding.cause, finding.grade)

    def _new_findings(self, ran: CaseResult, allowances: Allowances | None) -> list[Finding]:
        return list(filter(self._is_new, self._judge(ran, allowances).findings))

    def _is_known(self, case: str, target: Step, reference: Step) -> bool:
        differences = compare(case, [target], [reference]) if self._known else []
        return bool(differences) and all(explanation(one, self._known) for one in differences)

    def _confirmed(self, runs: Sequence[CaseResult], allowances: Allowances | None) -> tuple[CaseResult, Verdict]:
        """Given two runs of one test case, choose the run to report, and return it with the differences that count.

        A new difference that timing could explain counts only if both runs show it.
        """
        first, second = ({one.cause: one for one in self._judge(ran, allowances).findings} for ran in runs)

        def is_repeated(one: Finding) -> bool:
            is_known = self._causes.has(one.cause, one.grade)
            return one.is_beyond_timing or is_known or one.cause in first.keys() & second.keys()

        # Judge the run with more findings that no delay can explain, or else the one with fewer findings.
        scores = [(sum(one.is_beyond_timing for one in found.values()), -len(found)) for found in (first, second)]
        ran, judged = (runs[0], first) if scores[0] > scores[1] else (runs[1], second)
        once = (one for cause, one in sorted((first | second).items()) if cause not in judged or not is_repeated(one))
        self._not_repeated += [self._causes.describe(one) for one in once if not self._causes.has(one.cause, one.grade)]
        return ran, judge(ran, allowances, partial(self._is_known, ran.name), is_repeated)

    def _add(self, ran: CaseResult, verdict: Verdict, allowances: Allowances | None) -> None:
        targets, references = [pair[0] for pair in verdict.steps], [pair[1] for pair in verdict.steps]
        differences = compare(ran.name, targets, references) if allowances is None else _differences(verdict)
        more: CaseFindings = {"not_counted": dict(verdict.not_counted), "causes": _by_cause(verdict.findings)}
        if verdict.not_counted or verdict.skipped or verdict.findings or ran.cut:
            more["compared_steps"] = _ranges(step.number for step in references)
        self._card.add(ran.name, targets, differences, ran.cut, verdict.skipped, more)
        reworded = self._card.texts.add(ran.name, targets, references)
        for one in () if verdict.not_counted else reworded:  # after a step that does not count, states can differ
            mismatch = Mismatch(Kind.VALUE, one.path, "errorMessage", one.left, one.right)
            if not (allowances and allowances.reason(ran.name, targets[one.step], mismatch)):
                self._causes.add_wording(one._replace(step=targets[one.step].number))
        self._errors.add(references)
        self._causes.add(verdict.findings)
        self._matrix.add(ran.name, verdict)
        self._allowed += verdict.allowed
        if NEEDS_LIVE_KAFKA in (ran.cut, *verdict.skipped, *verdict.not_counted) or _has_uncompared_substitute(ran):
            self._needs_live_kafka.append(ran.name)
        if ran.broken:
            self._broken[ran.name] = ran.broken


def _has_uncompared_substitute(ran: CaseResult) -> bool:
    """Return whether one of the case's requests was sent only in fallback API versions, and so was never compared.

    The kit falls back to another version if the server lacks the recorded one. A request is ignored here if no request
    of its API was compared in the case.
    """
    steps = ran.all_steps[0]
    substitutes = {(step.api, step.request) for step in steps if getattr(step.outcome, "substitute", None) is not None}
    compared = {(step.api, step.request) for step in steps if not isinstance(step.outcome, Skipped)}
    compared_apis = {api for api, _ in compared}
    return any(api in compared_apis for api, _ in substitutes - compared)


def _break_all_clients(clients: Iterable[ClientRow], cause: str) -> None:
    """Add the problem `cause` to every cell of the report's client table, and mark the cell as broken.

    A cell keeps its verdict if the server lacks an API that the client needs for it.
    """
    for cell in (cell for client in clients for cell in client["uses"].values()):
        cell["causes"] = [cause, *cell["causes"]]
        if not cell["missing"]:
            cell["verdict"] = cell["predicted"] = BROKEN


def _ranges(numbers: Iterable[int]) -> list[list[int]]:
    """Compress numbers into sorted [first, last] ranges. For example, 1, 2, 3, 7 becomes [[1, 3], [7, 7]]."""
    runs = (list(run) for _, run in groupby(enumerate(sorted(set(numbers))), lambda pair: pair[1] - pair[0]))
    return [[run[0][1], run[-1][1]] for run in runs]


def _differences(verdict: Verdict) -> list[Difference]:
    places = {target.number: index for index, (target, _) in enumerate(verdict.steps)}
    return [
        Difference(case, places[step.number], step.api, step.version, step.note, one.path, one.target, one.reference)
        for case, step, _, one, _, _ in verdict.findings
    ]


def _by_cause(findings: Sequence[Finding]) -> dict[str, CauseInCase]:
    """Group a test case's differences by the underlying problem, and return a summary for each problem id.

    A summary has the worst severity, the number of affected responses, and their step numbers and API versions.
    """
    grouped: dict[str, list[Finding]] = {}
    for finding in findings:
        grouped.setdefault(finding.cause, []).append(finding)
    return {
        cause: {
            "grade": str(min((one.grade for one in group), key=rank)),
            "responses": len({one.target.number for one in group}),
            "steps": _ranges(one.reference.number for one in group),
            "versions": [
                list(row) for row in sorted({(one.target.api, one.target.version, str(one.grade)) for one in group})
            ],
        }
        for cause, group in grouped.items()
    }
