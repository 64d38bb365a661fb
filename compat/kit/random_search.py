"""Sends seeded random requests to both brokers. If the responses differ, it minimizes (shrinks) the request."""

from __future__ import annotations

import random
from collections.abc import Callable, Sequence
from concurrent.futures import ThreadPoolExecutor
from typing import Any, NamedTuple

from compat.harness.providers import OwnedTarget
from compat.kit.case_comparison import without_skipped
from compat.kit.differential.card import Card
from compat.kit.differential.cases.groups import create_internal_topics
from compat.kit.differential.comparing import Difference, compare, describe, place
from compat.kit.differential.drawing import NAMES, Draws, Pools, is_ambiguous, lowest, smaller
from compat.kit.differential.known import explanation
from compat.kit.differential.plan import Plan
from compat.kit.differential.recorded import RecordedKafka
from compat.kit.differential.run import CaseEnded, NotServed, Run, fit
from compat.kit.differential.step import Skipped, Step
from compat.kit.guard.client import UnsuitableServer
from compat.kit.guard.rules import Refused
from compat.kit.pairs import Pair
from compat.kit.report import RandomSearch, ShrunkRequest
from klamm.kproto.catalog import message_class
from klamm.kproto.errors import ProtocolError
from klamm.kproto.schema import Message
from klamm.proxy.normalize import normal_form

_TRIES = 600
_SHRUNK_AN_API = 3


class _Side(NamedTuple):
    run: Run
    pools: Pools


class _Search:
    """Sends the same random requests for one API to both brokers."""

    def __init__(self, pair: Pair, api: str, plan: Plan, pool: ThreadPoolExecutor) -> None:
        self.case = f"random_requests.{api}"
        self._api = api
        self._request: type[Message] = message_class(f"{api}Request")
        self.versions = plan.versions(self._request, low=lowest(api, self._request.__schema__.key))
        self._pool = pool
        assert not isinstance(pair.right, RecordedKafka)
        self._sides = list(pool.map(lambda target: _side(target, self.case, api, plan), (pair.left, pair.right)))

    def ask(self, version: int, draws: Draws) -> tuple[Step, Step] | None:
        """Build a random request, send it to both brokers, and return their responses.

        Return None without sending it if the responses could not be compared, e.g. because Kafka never responds to it.
        Afterwards, `draws.taken` holds the random choices that built the request.
        """
        left, right = self._sides
        values = left.pools.message(self._request, version, draws)
        if is_ambiguous(self._api, values):
            return None
        others = right.pools.message(self._request, version, Draws(draws.taken))
        first, second = self._pool.map(
            lambda job: self._ask_one(version, *job), ((left.run, values), (right.run, others))
        )
        return first, second

    def _ask_one(self, version: int, run: Run, values: dict[str, Any]) -> Step:
        note = normal_form(fit(self._request, version, **values), version, run.names)
        try:
            run.ask(self._request, version, str(note), **values)
        except (UnsuitableServer, NotServed) as error:
            run.record(self._api, version, str(note), Skipped(str(error)))
        except CaseEnded:
            pass  # the server did not respond, and the last step records that
        return run.steps[-1]

    def differences(self, version: int, draws: Draws) -> list[Difference]:
        """Send the random request that `draws` selects to both brokers, and return the undocumented differences."""
        answers = self.ask(version, draws)
        return [] if answers is None else unexplained(self.case, *answers)

    def shrink(self, version: int, taken: Sequence[int], found: Sequence[Difference]) -> list[Difference]:
        """Minimize a random request that got different responses, and return the smallest request's differences.

        `taken` has the random choices that built the request. A smaller request is accepted only if it still differs in
        one of the same fields as in `found`.
        """
        best, smallest = list(found), list(taken)
        places = set(map(place, found))
        tries = 0
        improved = True
        while improved and tries < _TRIES:
            improved = False
            for candidate in smaller(smallest):
                tries += 1
                draws = Draws(candidate)
                now = self.differences(version, draws)
                if set(map(place, now)) & places and _size(draws.taken) < _size(smallest):
                    best, smallest, improved = now, draws.taken, True
                    break
                if tries >= _TRIES:
                    break
        return best

    def close(self) -> None:
        for side in self._sides:
            side.run.close()


def _size(draws: Sequence[int]) -> tuple[int, int]:
    return len(draws), sum(draws)


def _side(target: OwnedTarget, case: str, api: str, plan: Plan) -> _Side:
    run = Run(target, case, plan)
    run.names.requested = set()
    create_internal_topics(run)
    return _Side(run, Pools(run, api))


def unexplained(case: str, left: Step, right: Step) -> list[Difference]:
    """Return the differences between two responses that have no known reason."""
    if isinstance(left.outcome, Skipped) or isinstance(right.outcome, Skipped):
        return []
    return [found for found in compare(case, [left], [right]) if explanation(found) is None]


def search(
    pair: Pair, card: Card, count: int, seed: int, note: Callable[[str], None], apis: Sequence[str] = NAMES
) -> RandomSearch:
    """Send `count` random requests per API version, and return minimized examples of those whose responses differ."""
    smallest: list[ShrunkRequest] = []
    asked = 0
    plan = pair.plan()
    with ThreadPoolExecutor(2) as pool:
        for api in apis:
            if not plan.versions(message_class(f"{api}Request")):
                continue
            note(f"random requests: {api}")
            try:
                one = _Search(pair, api, plan, pool)
            except (NotServed, Refused, RuntimeError, OSError, ProtocolError, IndexError) as error:
                card.add(f"random_requests.{api} (seed {seed})", [], [], str(error))
                continue
            shrunk = 0
            lefts: list[Step] = []
            rights: list[Step] = []
            for version in one.versions:
                for number in range(count):
                    draws = Draws(random.Random(f"{seed}/{api}/{version}/{number}"))
                    answers = one.ask(version, draws)
                    if answers is None:
                        continue
                    asked += 1
                    lefts.append(answers[0])
                    rights.append(answers[1])
                    found = unexplained(one.case, *answers)
                    if found and shrunk < _SHRUNK_AN_API:
                        shrunk += 1
                        best = one.shrink(version, draws.taken, found)
                        smallest.append(
                            {"api": api, "version": version, "request": best[0].note, "differences": describe(best)}
                        )
            one.close()
            lefts, rights, skipped = without_skipped(lefts, rights)
            card.add(f"{one.case} (seed {seed})", lefts, compare(one.case, lefts, rights), skipped=skipped)
    return {"seed": seed, "requests": asked, "smallest": smallest}
