"""A short comparison with a running Kafka. CI compares all other cases with Kafka's recorded responses."""

import pytest

from compat.kit.case_comparison import run_case
from compat.kit.differential.card import Card
from compat.kit.differential.cases import all_cases
from compat.kit.differential.recording import failure
from compat.kit.pairs import PairSpec, running

pytestmark = pytest.mark.needs("java", "mvn")

EVERYDAY_CASES = [name for name in all_cases() if name.startswith("everyday.")]
MAIN_CASES = ("everyday.produce_and_consume", "everyday.rebalance", "everyday.consumer_group", "everyday.transactions")
RECORDED = pytest.mark.only_in_all("the same case is compared with Kafka's recorded responses")
assert set(MAIN_CASES) < set(EVERYDAY_CASES)


@pytest.fixture(scope="module")
def pair():
    with running(PairSpec("klamm", "kafka")) as started:
        yield started


@pytest.mark.parametrize(
    "name", [pytest.param(name, marks=[] if name in MAIN_CASES else [RECORDED]) for name in EVERYDAY_CASES]
)
def test_both_respond_alike(pair, name):
    ran = run_case(pair, name, all_cases()[name], pair.plan())
    assert ran.left and not ran.broken and not ran.cut
    unexplained = Card().add(name, ran.left, ran.differences)
    assert not unexplained, failure(name, unexplained)
