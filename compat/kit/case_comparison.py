"""Runs one case on the tested server and on the reference, and compares the steps field by field."""

from __future__ import annotations

import json
import re
from collections import Counter
from concurrent.futures import ThreadPoolExecutor
from itertools import takewhile
from typing import Final, NamedTuple

from compat.harness.external import ExternalTarget
from compat.harness.providers import OwnedTarget
from compat.kit.differential.cases import CaseFunction
from compat.kit.differential.cases.groups import coordinator, create_internal_topics
from compat.kit.differential.cases.transactions import begin
from compat.kit.differential.comparing import Difference, compare
from compat.kit.differential.plan import Plan
from compat.kit.differential.recorded import RecordedKafka
from compat.kit.differential.run import CaseEnded, NotServed, Run
from compat.kit.differential.step import STOPPED, Skipped, Step
from compat.kit.guard.client import UnsuitableServer
from compat.kit.guard.rules import Refused
from compat.kit.pairs import Pair
from klamm.proxy.normalize import NormalizedNames

Steps = tuple[list[Step], str]
"""The result of a test case on one server: (its requests and responses, why it ended early or "")."""
_WITH_WAITING_ROUNDS: Final = ("everyday.rebalance", "everyday.current_classic_member")
"""The cases that run their repetitions with different API versions ("rounds") concurrently, to save time.

With Kafka's defaults, each round waits three seconds for its new group to form.
"""
_VARIABLE: Final = re.compile(r"<[^<>]+ [0-9]+>")


class CaseResult(NamedTuple):
    """The result of running one case on both servers.

    `left` has the tested server's steps, and `right` the reference's. Both omit steps that either server skipped.
    """

    name: str
    left: list[Step]
    right: list[Step]
    differences: list[Difference]
    cut: str
    """Why the case ended early, for example because it needs an API that is not advertised. Empty if it finished."""
    skipped: Counter[str]
    """The number of skipped steps for each reason."""
    all_steps: tuple[list[Step], list[Step]] = ([], [])
    """Every request of the case with its outcome, including skipped ones, as (tested server, reference server)."""

    @property
    def broken(self) -> str:
        """The exception that stopped the test case on the reference server, or "". Normally no case fails there."""
        return next((step.note for step in self.right if step.api == STOPPED), "")


def load_coordinators(run: Run) -> None:
    """Make a new broker create its internal topics and load all of their partitions."""
    create_internal_topics(run)
    for _ in range(3):  # consecutive names are in different partitions
        coordinator(run, run.new_name("group"))
    for _ in range(3):
        begin(run)


def warm_up(pair: Pair) -> None:
    """Create the internal topics on the servers that the kit started, so that results do not depend on case order.

    An external server is left alone, because the internal topics would remain on it even if no case needs them.
    """
    for target in (pair.left, pair.right):
        if not isinstance(target, RecordedKafka | ExternalTarget):
            steps_on(target, "start", load_coordinators, pair.plan())


def run_case(pair: Pair, name: str, function: CaseFunction, plan: Plan) -> CaseResult:
    """Run a case on both servers concurrently, or on the tested one if the reference is a recording."""
    with ThreadPoolExecutor(2) as pool:
        try:
            (left, left_cut), (right, right_cut) = _on_both(pool, pair, name, function, plan)
        except KeyboardInterrupt:
            for target in (pair.left, pair.right):
                if isinstance(target, ExternalTarget) and target.server.guard:
                    target.server.guard.is_closed = True  # the case ends at its next request
            raise
    all_steps, cut = (left, right), left_cut or right_cut
    if cut:
        shared = min(len(left), len(right))  # the steps before the cut can still be compared
        left, right = left[:shared], right[:shared]
    left, right, skipped = without_skipped(left, right)
    return CaseResult(name, left, right, compare(name, left, right), cut, skipped, all_steps)


def _on_both(
    pool: ThreadPoolExecutor, pair: Pair, name: str, function: CaseFunction, plan: Plan
) -> tuple[Steps, Steps]:
    if not isinstance(pair.right, RecordedKafka):
        left, right = (pool.submit(steps_on, target, name, function, plan) for target in (pair.left, pair.right))
        return left.result(), as_reference(*right.result(), has_all_versions=plan.served == pair.served[""][1])
    recorded, cut = pair.right.steps(name, is_guarded=bool(plan.prefix))
    if all(isinstance(step.outcome, Skipped) for step in recorded):
        return (recorded, cut), (recorded, cut)
    if cut:
        plan = plan._replace(last_step=min(len(recorded), plan.last_step or len(recorded)))
    return pool.submit(steps_on, pair.left, name, function, plan).result(), (recorded, cut)


def as_reference(steps: list[Step], cut: str, *, has_all_versions: bool = True) -> Steps:
    """Decide whether an exception in a test case on the reference server is a failure, or only ends the case early.

    It only ends the case early if an earlier request was skipped, or if the tested server lacks some of the reference's
    API versions, because either can make a correct case fail. Then return the steps before the exception, and that
    reason. Otherwise return `steps` and `cut` unchanged.
    """
    before = list(takewhile(lambda step: step.api != STOPPED, steps))
    if len(before) < len(steps):
        if reasons := [step.outcome.reason for step in before if isinstance(step.outcome, Skipped)]:
            return before, f"it depends on a skipped step: {reasons[-1]}"
        if not has_all_versions:
            return before, "it needs API versions that are not advertised by both servers"
    return steps, cut


def without_skipped(left: list[Step], right: list[Step]) -> tuple[list[Step], list[Step], Counter[str]]:
    """Drop the steps that either server skipped. Return both remaining lists, and the skip count for each reason."""
    reasons = {
        at: step.outcome.reason
        for steps in (right, left)
        for at, step in enumerate(steps)
        if isinstance(step.outcome, Skipped)
    }
    left, right = ([step for at, step in enumerate(steps) if at not in reasons] for steps in (left, right))
    return left, right, Counter(reasons.values())


def steps_on(target: OwnedTarget, name: str, function: CaseFunction, plan: Plan) -> Steps:
    """Run a test case on one server, and return its steps (requests with responses) and why it ended early, if so.

    If the case raises an exception, that is recorded as its last step.
    """
    if plan.overlap and name in _WITH_WAITING_ROUNDS:
        return _steps_of_overlapping_rounds(target, name, function, plan)
    return _run_on(target, name, function, plan)[1]


def _steps_of_overlapping_rounds(target: OwnedTarget, name: str, function: CaseFunction, plan: Plan) -> Steps:
    """Run the repetitions of a test case, one per combination of API versions, in parallel threads.

    Return the recorded requests and responses in the same order as if the repetitions had run one by one.
    """
    empty, (steps, cut) = _run_on(target, name, function, plan._replace(only_round=0))  # this only counts the rounds
    if cut or not empty.rounds:
        return steps, cut
    with ThreadPoolExecutor(empty.rounds) as pool:
        plans = [plan._replace(only_round=number + 1) for number in range(empty.rounds)]
        rounds = list(pool.map(lambda one: _run_on(target, name, function, one), plans))
    for run, (own_steps, cut) in rounds:
        steps += _renumbered(own_steps, len(steps), run.names, empty.names)
        if cut:
            break
    return steps[: plan.last_step or None], cut


def _renumbered(steps: list[Step], earlier_steps: int, own: NormalizedNames, shared: NormalizedNames) -> list[Step]:
    """Renumber the steps of one repetition of a case, so that they continue from the earlier repetitions.

    Placeholders for generated ids, such as `<member 1>`, are renumbered too.
    """
    new_names = shared.adopt(own)
    renumbered = []
    for step in steps:
        as_json = json.dumps([step.outcome, step.texts, step.detail])
        outcome, texts, detail = json.loads(_VARIABLE.sub(lambda match: new_names.get(match[0], match[0]), as_json))
        outcome = Skipped(*outcome) if isinstance(step.outcome, Skipped) else outcome
        renumbered.append(
            step._replace(number=earlier_steps + step.number, outcome=outcome, texts=texts, detail=detail)
        )
    return renumbered


def _run_on(target: OwnedTarget, name: str, function: CaseFunction, plan: Plan) -> tuple[Run, Steps]:
    run = Run(target, name, plan)
    run.names.requested = set()  # hide the topics and groups of other cases and of the server's owner
    cut = ""
    try:
        function(run)
    except CaseEnded:
        pass
    except (NotServed, UnsuitableServer, Refused) as error:
        cut = str(error)
    except Exception as error:
        if not run.missing_api:
            run.record_stop(error)
    finally:
        run.close()
    if run.missing_api and not cut:
        cut = f"{run.missing_api} is not advertised by both servers"
    return run, (run.steps[: plan.last_step or None], cut)
