"""Tests cluster-wide fault rules: the leader's rule applies to records from the REST API as it does to those from a
socket.
"""

import json
from urllib.request import urlopen

import pytest
from kafka import KafkaProducer
from kafka.errors import InvalidRecordError

from klamm.testing import Cluster


@pytest.mark.parametrize("options", [{}, {"brokers": 2, "process": True}], ids=str)
def test_every_way_to_a_leader(options):
    with Cluster(rest=True, faults=["api=Produce,topic=t,times=4,do=error,error=INVALID_RECORD"], **options) as cluster:
        cluster.create_topic("t")

        def by_rest(node):
            with urlopen(f"{node.urls['rest']}/topics/t", b'{"records": [{"value": 1}]}') as response:
                return json.load(response)["offsets"][0]["offset"]

        nodes = list(cluster.nodes.values())
        assert [by_rest(nodes[0]), by_rest(nodes[-1]), by_rest(nodes[0])] == [None] * 3
        producer = KafkaProducer(bootstrap_servers=cluster.bootstrap_servers, enable_idempotence=False)
        with pytest.raises(InvalidRecordError):
            producer.send("t", b"1").get(30)
        producer.close()
        assert [by_rest(nodes[0]), by_rest(nodes[-1])] == [0, 1]


@pytest.mark.parametrize(
    ("faults", "reason"),
    [
        ("do=drop", "a list of strings"),
        ([1], "a list of strings"),
        (["do=cut,bytes=1,side=request"], "proxy"),
        (["api=X,do=drop"], "X;"),
    ],
)
def test_invalid_rules(faults, reason):
    with pytest.raises(ValueError, match=reason):
        Cluster(faults=faults)
