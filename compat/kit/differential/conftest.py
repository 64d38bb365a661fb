"""Starts the brokers for the pytest session, and prints the score card at its end.

klamm is compared with Kafka's recorded responses, or with a running Kafka if `--soak` is given. `--pair LEFT,RIGHT`
selects two live brokers; `kafka,kafka` checks that normalized responses are repeatable. `--card FILE` writes the score
card.
"""

from __future__ import annotations

import json
from collections.abc import Callable, Iterator
from contextlib import ExitStack
from functools import cache, partial
from pathlib import Path

import pytest

from compat.kit.case_comparison import CaseResult, run_case
from compat.kit.differential.card import Card
from compat.kit.differential.cases import SPECIAL, all_cases
from compat.kit.differential.recording import brokers, replay
from compat.kit.pairs import KINDS, SETTINGS, Pair, PairSpec, running

_card = pytest.StashKey[Card]()


def pytest_addoption(parser: pytest.Parser) -> None:
    group = parser.getgroup("compat")
    group.addoption("--pair", default="", help="the two brokers to compare (default: klamm and the recording of Kafka)")
    group.addoption("--card", type=Path, help="write the differential score card to this file, as JSON")


def pytest_itemcollected(item: pytest.Item) -> None:
    if item.path.name == "test_cases.py" and item.config.getoption("--soak", False):
        item.add_marker(pytest.mark.soak("starts real Kafka"))


@pytest.fixture(scope="session")
def compared(request: pytest.FixtureRequest) -> Iterator[Callable[[str], CaseResult]]:
    """A function that runs the named test case, compares two brokers' responses, and returns the result."""
    option = request.config.getoption
    names = option("--pair", "") or ("klamm,kafka" if option("--soak", False) else "")
    with ExitStack() as stack:

        @cache
        def pair_for(kind: str) -> Pair:
            left, right = names.split(",")
            wanted = PairSpec(left, right, is_disposable=option("--disposable", False))
            if kind and wanted.has_address:
                pytest.skip("it takes a broker with settings of its own")
            return stack.enter_context(running(wanted, KINDS.get(kind, SETTINGS)))

        def on_both(name: str) -> CaseResult:
            pair = pair_for(SPECIAL.get(name, ""))
            return run_case(pair, name, all_cases()[name], pair.plan())

        yield on_both if names else partial(replay, stack.enter_context(brokers("klamm")))


@pytest.fixture(scope="session")
def card(request: pytest.FixtureRequest) -> Card:
    """The counters of equal and differing responses, which all tests of the pytest session add to."""
    return request.config.stash.setdefault(_card, Card())


def pytest_terminal_summary(terminalreporter: pytest.TerminalReporter, config: pytest.Config) -> None:
    card = config.stash.get(_card, None)
    if card is not None:
        terminalreporter.write_line(f"differential: {card.summary()}")
        path = config.getoption("--card", None)
        if path is not None:
            path.write_text(json.dumps(card.as_json(), indent=1) + "\n")
