"""Positions, counts and lag agree with what librdkafka reads."""

import pytest

from klamm.testing import Cluster
from tests.cli.position_judge import judge_all

pytestmark = pytest.mark.slow

MORE_SEEDS = [pytest.param(seed, marks=pytest.mark.soak("takes a minute")) for seed in range(10, 22)]


@pytest.mark.parametrize("seed", [1, 2, *MORE_SEEDS])
def test_all_routes_agree_with_a_consumer(seed):
    with Cluster(http=True) as cluster:
        assert judge_all(cluster, seed) == {}
