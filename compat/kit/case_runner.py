"""Runs cases on two servers, concurrently where they are independent, and detects if the tested server goes down.

`case_loop.py` judges the results in a fixed order, so the report does not depend on which case finishes first.
"""

from __future__ import annotations

import time
from collections import Counter
from collections.abc import Callable, Mapping, Sequence
from typing import NamedTuple

from compat.harness.external import ExternalTarget
from compat.harness.wait_history import WaitHistory
from compat.kit.case_comparison import CaseResult, run_case
from compat.kit.differential.cases import CaseFunction
from compat.kit.differential.overlap import Overlap, Request
from compat.kit.differential.plan import SILENCES_MAX, Plan
from compat.kit.differential.step import SILENT, Skipped
from compat.kit.pairs import Pair
from compat.kit.setup_check import SetupCheck


class Outage(NamedTuple):
    """Records that the tested server went down and stayed down during the test case `case`.

    `others` are the cases that were running at the same time. `request` is the case's first request that got no
    response, if that is known.
    """

    case: str
    others: Sequence[str]
    request: Request | None


class Attempt(NamedTuple):
    """The result of one run of a case, with the state needed to rerun it with the same timeouts."""

    result: CaseResult
    silent_apis: frozenset[str]
    earlier_timeouts: Counter[str]
    has_overlapped: bool
    seconds: float
    topic_settings: Mapping[str, str]


class CaseRunner:
    """Runs cases on both servers, with new topic and group names each time.

    A case can run up to seven times: to confirm a finding, after a server outage, and with other topic settings.
    """

    def __init__(self, pair: Pair, cases: Mapping[str, CaseFunction], is_short: bool) -> None:
        self._pair, self._cases = pair, cases
        self._plans = [pair.plan(is_short=is_short, is_first=number == 0) for number in range(7)]
        self._runs: Counter[str] = Counter()
        self._seconds: dict[str, float] = {}
        self._silences: Counter[str] = Counter()
        if isinstance(pair.left, ExternalTarget) and pair.left.topics.is_silent:
            self._silences["CreateTopics"] = SILENCES_MAX
        self._waits = pair.left.waits if isinstance(pair.left, ExternalTarget) else WaitHistory()
        self.outage: Outage | None = None
        self.setup_check = SetupCheck(pair.left) if isinstance(pair.left, ExternalTarget) else None

    @property
    def topic_settings(self) -> dict[str, str]:
        """The settings that the kit now adds to its topics on the tested server."""
        return self._pair.left.topics.overrides if isinstance(self._pair.left, ExternalTarget) else {}

    def run(self, names: Sequence[str], on_result: Callable[[CaseResult], None]) -> dict[str, Attempt]:
        """Run the named cases concurrently, and return their results by case name.

        If the server goes down, the result includes the case that probably caused that (`outage.case`), but none of the
        other interrupted cases.
        """
        silent = frozenset(api for api, count in self._silences.items() if count >= SILENCES_MAX)
        timeouts = self._waits.timeouts.copy()
        results = self._run({name: self._plan(name, silent) for name in names}, on_result)
        return {
            name: Attempt(result, silent, timeouts, len(names) > 1, self._seconds[name], self.topic_settings)
            for name, result in results.items()
        }

    def repeat(self, attempts: Sequence[Attempt], last_steps: Mapping[str, int]) -> dict[str, CaseResult]:
        """Rerun cases concurrently, with the same timeouts as in their first run.

        All `attempts` must come from one call to `run`. `last_steps` maps a case to the step after which it should
        stop.
        """
        later_timeouts, self._waits.timeouts = self._waits.timeouts, attempts[0].earlier_timeouts.copy()
        results = self._run(
            {
                one.result.name: self._plan(one.result.name, one.silent_apis, last_steps.get(one.result.name, 0))
                for one in attempts
            },
            lambda result: None,
        )
        self._waits.timeouts |= later_timeouts
        return results

    def count_silences(self, result: CaseResult) -> None:
        """Update each API's count of consecutive test cases that ended because the server did not respond to it.

        Any other outcome of a request resets its API's count. Once the count reaches `SILENCES_MAX`, later cases no
        longer send that API.
        """
        steps = [step for step in result.all_steps[0] if not isinstance(step.outcome, Skipped)]
        for step in steps if isinstance(self._pair.left, ExternalTarget) else ():
            api = step.sent.api if step.sent else step.api
            self._silences[api] = self._silences[api] + 1 if step is steps[-1] and step.outcome == SILENT else 0

    def _plan(self, name: str, silent_apis: frozenset[str], last_step: int = 0) -> Plan:
        self._runs[name] += 1
        return self._plans[self._runs[name] - 1]._replace(silent_apis=silent_apis, last_step=last_step)

    def _run_one(self, name: str, plan: Plan, overlap: Overlap) -> CaseResult:
        began = time.monotonic()
        result = run_case(self._pair, name, self._cases[name], plan._replace(overlap=overlap))
        self._seconds[name] = time.monotonic() - began
        return result

    def _is_there(self, *, may_restart: bool) -> bool:
        target = self._pair.left
        return not isinstance(target, ExternalTarget) or target.is_there(self._pair.timeout_s, may_restart=may_restart)

    def _run(self, plans: Mapping[str, Plan], on_result: Callable[[CaseResult], None]) -> dict[str, CaseResult]:
        if len(plans) != 1:
            return self._overlapped(plans, on_result)
        ((name, plan),) = plans.items()
        overlap = Overlap()
        result = self._run_one(name, plan, overlap)
        if not self._is_there(may_restart=True):
            self.outage = self._outage(overlap, [name])
        on_result(result)
        return {name: result}

    def _overlapped(self, plans: Mapping[str, Plan], on_result: Callable[[CaseResult], None]) -> dict[str, CaseResult]:
        overlap = Overlap()
        results: dict[str, CaseResult] = {}
        interrupted: dict[str, CaseResult] = {}

        def run_one(name: str) -> CaseResult:
            result = self._run_one(name, plans[name], overlap)
            if overlap.is_stopped or not self._is_there(may_restart=False):
                overlap.is_stopped = True
                interrupted[name] = result
            return result

        def collect(result: CaseResult) -> None:
            if result.name not in interrupted:
                results[result.name] = result
                on_result(result)

        overlap.run(plans, run_one, collect)
        # If the server comes back, the caller runs the missing cases one by one, which shows the one that crashes it.
        if interrupted and not self._is_there(may_restart=True):
            self.outage = self._outage(overlap, list(interrupted))
            results[self.outage.case] = interrupted[self.outage.case]
        return results

    def _outage(self, overlap: Overlap, interrupted: Sequence[str]) -> Outage:
        """Attribute an outage to the interrupted case that sent the first unanswered request."""
        unanswered = overlap.turns(self._pair.left).unanswered()
        request = next((each for each in unanswered if each.case in interrupted), None)
        case = request.case if request else interrupted[0]
        return Outage(case, sorted(set(interrupted) - {case}), request)
