"""A value is what the test has passed: `produce`, `where` and `decode` on generated schemas and values."""

from random import Random

import pytest
from confluent_kafka.schema_registry import SchemaRegistryClient
from hypothesis import Phase, given, settings
from hypothesis import strategies as st

from klamm.testing import Cluster
from tests.control.values import judges

pytestmark = pytest.mark.usefixtures("two_hours_east")

SEEDS = st.integers(0, 2**32)


def examples(share):
    """Run this share of the profile's examples. A seed cannot be shrunk."""
    return settings(max_examples=int(share * settings().max_examples), phases=[Phase.explicit, Phase.generate])


@pytest.fixture(scope="module")
def cluster():
    with Cluster(registry=True) as cluster:
        yield cluster


@pytest.fixture(scope="module")
def registry(cluster):
    with SchemaRegistryClient({"url": cluster.registry_url}) as registry:
        yield registry


@pytest.mark.parametrize("judge", [judges.judge_produce, judges.judge_where])
class TestWithSchemas:
    @examples(0.6)
    @given(seed=SEEDS)
    def test_avro(self, cluster, registry, judge, seed):
        assert list(judge(cluster, judges.new_subject(registry, "AVRO", Random(seed)))) == []

    @examples(0.3)
    @given(seed=SEEDS)
    def test_protobuf(self, cluster, registry, judge, seed):
        assert list(judge(cluster, judges.new_subject(registry, "PROTOBUF", Random(seed)))) == []

    @examples(0.2)
    @given(seed=SEEDS)
    def test_json_schema(self, cluster, registry, judge, seed):
        assert list(judge(cluster, judges.new_subject(registry, "JSON", Random(seed)))) == []


@examples(0.4)
@given(seed=SEEDS)
def test_where_in_plain_json(cluster, seed):
    assert list(judges.judge_where_in_plain_json(cluster, Random(seed))) == []


@examples(0.2)
@given(seed=SEEDS)
def test_decode_keeps_records_apart(cluster, registry, seed):
    random = Random(seed)
    subject = judges.new_subject(registry, random.choice(["AVRO", "PROTOBUF", "JSON"]), random)
    assert list(judges.judge_decode(cluster, subject, random)) == []
