"""What a clean run shows about an application."""

from contextlib import closing

import pytest
from confluent_kafka import Producer
from kafka import KafkaConsumer, KafkaProducer

from klamm.explore.behaviour import observe
from klamm.testing import Cluster


@pytest.mark.parametrize(
    ("written", "internal"),
    [
        (["totals", "shop-sums-changelog", "changelog__shop--sums"], ["changelog__shop--sums", "shop-sums-changelog"]),
        (["totals", "changelogs"], []),
        (["product-changelog"], []),  # the only output
    ],
)
def test_the_changelog_of_a_state_store_is_no_output_even_if_it_is_never_read(written, internal):
    with Cluster(topics=written) as cluster:
        producer = Producer(cluster.client_config)
        for topic in written:
            producer.produce(topic, "1")
        assert producer.flush(30) == 0
        del producer
        assert observe(cluster, (), is_batch=False).internal == internal


def test_a_changelog_is_the_output_if_all_other_topics_are_read_back():
    with Cluster(topics=["shop-repartition", "shop-sums-changelog"]) as cluster:
        with closing(KafkaProducer(bootstrap_servers=cluster.bootstrap_servers)) as producer:
            for topic in "shop-repartition", "shop-sums-changelog":
                producer.send(topic, b"1").get(30)
        settings = {"bootstrap_servers": cluster.bootstrap_servers, "auto_offset_reset": "earliest"}
        with closing(KafkaConsumer("shop-repartition", **settings)) as consumer:
            assert consumer.poll(30_000)
        assert observe(cluster, (), is_batch=False).internal == ["shop-repartition"]


def test_a_topic_counts_as_replicated_only_if_all_its_writes_have_acks_all():
    with Cluster(topics=["safe", "mixed"]) as cluster:
        for topic, acks in ("safe", "all"), ("mixed", "all"), ("mixed", 1):
            with closing(KafkaProducer(bootstrap_servers=cluster.bootstrap_servers, acks=acks)) as producer:
                producer.send(topic, b"1").get(30)
        assert observe(cluster, (), is_batch=False).replicated == ["safe"]
