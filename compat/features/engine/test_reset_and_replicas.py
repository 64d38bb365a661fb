"""`keep_topics`, `wait(in_sync=True)` and a reset after an outage, with Apache Kafka as the engine."""

import pytest
from confluent_kafka import Producer

from klamm.testing import Cluster, ControlError, ControlTimeoutError

pytestmark = [pytest.mark.soak("starts real Kafka"), pytest.mark.needs("java", "mvn")]


def test_kept_topics_and_the_end_of_an_outage():
    with Cluster(engine="kafka", topics=["orders:2"]) as cluster:
        cluster.create_topic("prices", 3, config={"cleanup.policy": "compact"})
        cluster.produce("prices", key="tea", value="2")
        cluster.outage()
        cluster.reset(keep_topics=True, timeout=120)
        assert cluster.wait(in_sync=True, topic="prices") == {"partitions": 3}
        assert cluster.records("prices") == []
        with pytest.raises(ControlError, match="key"):
            cluster.produce("prices", "no key")

        cluster.reset()
        with pytest.raises(ControlTimeoutError, match="topic prices does not exist"):
            cluster.wait(in_sync=True, topic="prices", timeout=0)
        producer = Producer(cluster.client_config)
        producer.produce("prices", b"no key")
        assert producer.flush(30) == 0
        assert "no longer sets cleanup.policy=compact" in cluster.report()["causes"][-1]


def test_waiting_for_a_restarted_broker():
    with Cluster(engine="kafka", brokers=2, controllers=1, topics=["orders:1:2"]) as cluster:
        cluster.node(2, "stop")
        with pytest.raises(ControlTimeoutError, match="broker 2 is stopped, and is not in sync in orders-0"):
            cluster.wait(in_sync=True, topic="orders", timeout=0)
        cluster.node(2, "start", timeout=120)
        assert cluster.wait(in_sync=True, topic="orders") == {"partitions": 1}
