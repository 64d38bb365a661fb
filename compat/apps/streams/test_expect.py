"""`expect` follows the input of a Kafka Streams application through its repartition topics."""

from __future__ import annotations

from pathlib import Path

import pytest

from compat.apps.streams.suite import word_count
from klamm.testing import Cluster

pytestmark = pytest.mark.needs("java", "mvn")


def test_a_list_with_records_and_an_empty_list(tmp_path: Path) -> None:
    with Cluster(topics=["app-lines:2", "app-counts:2", "app-windows", "app-dlq"]) as cluster:
        command = word_count(cluster.bootstrap_servers, "app", str(tmp_path), "at_least_once", "classic", "--serve")
        with cluster.run(command):
            cluster.produce("app-lines", "tea milk tea")
            counts = [("tea", 1), ("tea", 2), ("milk", 1)]
            cluster.expect("app-counts", [{"key": word, "value": n.to_bytes(8)} for word, n in counts], timeout=120)
            cluster.produce("app-lines", "milk sugar")
            cluster.expect("app-dlq", [], timeout=120)
            # The words are counted after the repartition topic, so the empty list has waited for that too.
            assert len(cluster.records("app-counts")) == 5
