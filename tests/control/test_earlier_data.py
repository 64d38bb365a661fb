"""A reset does not silently delete what a data directory had at startup."""

import pytest
from confluent_kafka.schema_registry import Schema, SchemaRegistryClient

from klamm.findings import Kind
from klamm.testing import Cluster
from tests.finding_kinds import stops

SEED = {"orders": {"records": [{"value": "seeded"}]}}


def values(cluster, topic):
    return [record.value for record in cluster.records(topic)]


@pytest.mark.parametrize("brokers", [1, 3])
@pytest.mark.parametrize(("topic", "kept"), [("notes", [b"mine"]), ("orders", [b"seeded", b"mine"])])
def test_undeclared_records_stay_until_their_deletion_is_allowed(tmp_path, brokers, topic, kept):
    with Cluster(data_dir=tmp_path, topics=SEED, brokers=brokers, process=False) as cluster:
        cluster.produce(topic, "mine")
    with Cluster(data_dir=tmp_path, topics=SEED, brokers=brokers, process=False) as cluster:
        with stops(Kind.EARLIER_DATA, f"1 topic ({topic})"):
            cluster.reset(keep_topics=True)
        assert values(cluster, topic) == kept
        assert topic in cluster.reset(allow=["earlier-data"])["deleted"]["topics"]
        cluster.produce(topic, "of this run")
        cluster.reset()
        assert values(cluster, "orders") == [b"seeded"]


def test_an_empty_topic_is_lost_only_without_keep_topics(tmp_path):
    with Cluster(data_dir=tmp_path) as cluster:
        cluster.create_topic("state", config={"cleanup.policy": "compact"})
    with Cluster(data_dir=tmp_path) as cluster:
        with stops(Kind.EARLIER_DATA, "state"):
            cluster.reset()
        assert cluster.reset(keep_topics=True)["deleted"]["topics"] == ["state"]


def test_only_undeclared_schemas_stop_a_reset(tmp_path):
    seed = tmp_path / "seed.toml"
    seed.write_text("""[[schemas]]\nsubject = "orders-value"\nschema = '"string"'\n""")
    options = {"data_dir": tmp_path / "data", "seed": seed, "registry": True}
    Cluster(**options).start().stop()
    with Cluster(**options) as cluster:
        cluster.reset()
        registry = SchemaRegistryClient({"url": cluster.registry_url})
        registry.register_schema("orders-key", Schema('"long"'))
    with Cluster(**options) as cluster, stops(Kind.EARLIER_DATA, "1 subject (orders-key)"):
        cluster.reset()


def test_declared_data_and_the_clusters_allow_need_nothing_more(tmp_path):
    for options in {}, {}, {"allow": ["earlier-data"], "topics": ()}:
        with Cluster(data_dir=tmp_path, **{"topics": SEED, **options}) as cluster:
            assert cluster.reset()["deleted"]["topics"] == ["orders"]
