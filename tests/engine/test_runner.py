"""One cluster with Kafka as its engine, which is quick enough for `make test`."""

import pytest

from klamm.testing import Cluster


@pytest.mark.posix("its java is a script")
def test_a_cluster_runs_on_an_installation(install):
    with Cluster(engine="kafka", kafka_home=install("4.4.0"), topics=["orders"]) as cluster:
        cluster.produce("orders", "tea")
        assert cluster.engine == "kafka"
        assert [record.value for record in cluster.records("orders")] == [b"tea"]
