"""The routes of records, and the advice after an interruption, work on Kafka too."""

import pytest

from klamm.testing import Cluster
from tests.cli.interruption_judge import judge_interruptions
from tests.cli.route_judge import judge_all

pytestmark = [pytest.mark.soak("starts real Kafka"), pytest.mark.needs("java", "mvn")]


def test_on_kafka(tmp_path):
    with Cluster(engine="kafka") as cluster:
        for seed in (1, 2):
            assert judge_all(cluster, seed, tmp_path) == {}
        assert judge_interruptions(cluster, 3, point_count=1) == {}
