"""The REST API tells its client if a response is incomplete."""

from contextlib import closing
from http.client import HTTPConnection
from urllib.parse import urlsplit

from compat.features.commands.in_process import klamm
from compat.harness.waiting import wait_until
from klamm.testing import Cluster
from tests.rest.test_links import root_of


def warning_of(url):
    parts = urlsplit(url)
    with closing(HTTPConnection(parts.netloc, timeout=30)) as connection:
        connection.request("GET", parts.path)
        return connection.getresponse().headers.get("Warning")


def test_incomplete_groups_and_lags_have_a_warning_header():
    config = {"offsets.topic.num.partitions": "2", "offsets.topic.replication.factor": "1"}
    with Cluster(brokers=2, controllers=1, rest=True, config=config) as cluster:
        cluster.create_topic("split", 2, replication_factor=1)
        for group in "ab":  # each broker coordinates one of them
            seek = ["groups", "seek", group, "--topic", "split", "--to", "start"]
            assert klamm(*seek, "-b", cluster.bootstrap_servers).status == 0
        groups = f"{root_of(cluster)}/consumer-groups"
        assert not any(warning_of(groups + path) for path in ("", "/a/lags", "/b/lags"))
        cluster.nodes[2].stop()
        wait_until(lambda: warning_of(groups))
        for path in "lags", "lag-summary":
            assert any(warning_of(f"{groups}/{group}/{path}") for group in "ab")


def test_records_behind_an_open_transaction_have_a_warning_header():
    with Cluster(rest=True) as cluster:
        cluster.create_topic("held")
        cluster.produce("held", "pending", transaction="open")
        assert warning_of(f"{cluster.rest_url}/topics/held/records").startswith('299 klamm "')
