"""What a clean run shows about an application."""

import pytest
from confluent_kafka import Producer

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
