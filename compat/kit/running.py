"""Runs each case on two brokers concurrently, and compares the results."""

from __future__ import annotations

import time
from collections import Counter
from concurrent.futures import ThreadPoolExecutor
from typing import NamedTuple

from compat.harness.external import ExternalTarget
from compat.harness.providers import OwnedTarget
from compat.kit.differential.cases import CaseFunction
from compat.kit.differential.comparing import Difference, compare
from compat.kit.differential.run import NotServed, Plan, Run, Skipped, Step
from compat.kit.guard.client import UnsuitableServer
from compat.kit.guard.rules import Refused
from compat.kit.pairs import Pair

STOPPED = "stopped"
"""The API of a step that says why a case could not go on."""


class CaseResult(NamedTuple):
    """One case on both brokers."""

    name: str
    left: list[Step]
    right: list[Step]
    differences: list[Difference]
    cut: str
    """Why the case ended early: what it needs is not served, or cannot be done from outside; "" when it did not."""
    seconds: float
    skipped: Counter[str]
    """Reason -> the number of steps that were not taken."""

    @property
    def broken(self) -> str:
        """What stopped the case on the right broker, whose answers a case is written for."""
        return next((f"{step.note}: {step.outcome}" for step in self.right if step.api == STOPPED), "")


def run_case(pair: Pair, name: str, function: CaseFunction, plan: Plan) -> CaseResult:
    """One case on both brokers at the same time."""
    began = time.monotonic()
    with ThreadPoolExecutor(2) as pool:
        try:
            (left, left_cut), (right, right_cut) = pool.map(
                lambda target: steps_on(target, name, function, plan), (pair.left, pair.right)
            )
        except KeyboardInterrupt:
            for target in (pair.left, pair.right):
                if isinstance(target, ExternalTarget) and target.server.guard:
                    target.server.guard.is_closed = True  # the case ends at its next request
            raise
    cut = left_cut or right_cut
    reasons = [step.outcome.reason for step in right if isinstance(step.outcome, Skipped)]
    if reasons and right[-1].api == STOPPED:
        cut, right = cut or f"it depends on a skipped step: {reasons[-1]}", right[:-1]
    if cut:
        # What was asked until then is comparable.
        shared = min(len(left), len(right))
        left, right = left[:shared], right[:shared]
    left, right, skipped = without_skipped(left, right)
    return CaseResult(name, left, right, compare(name, left, right), cut, time.monotonic() - began, skipped)


def without_skipped(left: list[Step], right: list[Step]) -> tuple[list[Step], list[Step], Counter[str]]:
    """The steps that neither broker has skipped, and the number of the others by reason."""
    reasons = {
        at: step.outcome.reason
        for steps in (right, left)
        for at, step in enumerate(steps)
        if isinstance(step.outcome, Skipped)
    }
    left, right = ([step for at, step in enumerate(steps) if at not in reasons] for steps in (left, right))
    return left, right, Counter(reasons.values())


def steps_on(target: OwnedTarget, name: str, function: CaseFunction, plan: Plan) -> tuple[list[Step], str]:
    """The steps of a case on one broker, and why it ended early."""
    run = Run(target, name, plan)
    run.names.requested = set()  # what other cases or the server's owner have made must not count
    cut = ""
    try:
        function(run)
    except (NotServed, UnsuitableServer, Refused) as error:
        cut = str(error)
    except Exception as error:
        # An answer that a case cannot go on with shows as a step of its own.
        run.record(STOPPED, 0, type(error).__name__, str(error))
    finally:
        run.close()
    return run.steps, cut
