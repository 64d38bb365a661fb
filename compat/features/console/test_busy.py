"""The console's forms and live lists in Chromium while a producer runs, judged by librdkafka."""

from contextlib import closing

import pytest

from compat.clients.java.tools import Tools
from compat.features.console.driving import drive, traffic
from compat.features.console.history import CONFIG, History
from compat.features.console.witness import Witness
from klamm.server.config.authorizer_settings import STANDARD_AUTHORIZER
from klamm.testing import Cluster

pytestmark = pytest.mark.needs("node", "npm", "chromium")


def test_forms_change_only_what_was_asked_and_lists_stay_true(tmp_path):
    config = {"authorizer.class.name": STANDARD_AUTHORIZER, "super.users": "User:ANONYMOUS"}
    with (
        Cluster(topics={"busy": 2}, console=True, registry=True, config=config, process=True) as cluster,
        traffic(cluster.bootstrap_servers, "busy", 5),
    ):
        results = drive("busy.js", cluster.console_url, tmp_path, Witness(cluster))
    assert [result for result in results if "error" in result] == []
    assert len(results) == 23


@pytest.mark.needs("java", "mvn")
@pytest.mark.parametrize(
    "seed", [1, *(pytest.param(seed, marks=pytest.mark.soak("further histories")) for seed in range(2, 6))]
)
def test_live_views_equal_the_cluster_after_a_random_history(tmp_path, seed):
    with (
        Cluster(brokers=3, topics={"orders": 3}, console=True, config=CONFIG, process=True) as cluster,
        closing(Tools(tmp_path)) as tools,
        closing(History(cluster, seed, tools)) as history,
    ):
        results = drive("history.js", cluster.nodes[1].urls["console"], tmp_path, history)
    assert [result for result in results if "error" in result] == []
    assert len(results) == 13
