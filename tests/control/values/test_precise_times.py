"""`produce` cuts off what an Avro field cannot hold of a time. fastavro, which Confluent's serializer uses, judges."""

import io
import warnings
from datetime import UTC, datetime, time, timedelta, timezone

import fastavro
import pytest

from klamm.testing import Cluster, ControlError, KlammWarning
from tests.schemas.converting import logical, record

pytestmark = pytest.mark.filterwarnings("error::klamm.testing.KlammWarning")

NOW = datetime(2026, 3, 4, 23, 59, 59, 999999, tzinfo=timezone(timedelta(hours=-5)))
MILLIS = logical("long", "timestamp-millis")
CASES = [
    (MILLIS, NOW),
    (MILLIS, datetime(1969, 12, 31, 23, 59, 59, 123456, tzinfo=UTC)),
    (["null", MILLIS], NOW),
    ({"type": "array", "items": ["null", record("Inner", at=MILLIS)]}, [{"at": NOW}]),
    (logical("long", "local-timestamp-millis"), NOW.replace(tzinfo=None)),
    (logical("long", "local-timestamp-micros"), NOW),
    (logical("int", "time-millis"), time(1, 2, 3, 456789)),
    (logical("long", "time-micros"), NOW.timetz()),
    (logical("int", "date"), NOW),
    (["null", logical("int", "date")], NOW),
]


@pytest.fixture(scope="module")
def cluster():
    schemas = [{"subject": f"t{index}-value", "schema": record(f=kind)} for index, (kind, _) in enumerate(CASES)]
    with Cluster(registry=True, seed={"schemas": schemas}) as cluster:
        yield cluster


@pytest.mark.parametrize("index", range(len(CASES)))
def test_a_time_is_written_as_by_fastavro_and_found_again(cluster, index):
    kind, value = CASES[index]
    cluster.produce(f"t{index}", {"f": value}, value_schema="latest")
    fastavro.schemaless_writer(expected := io.BytesIO(), record(f=kind), {"f": value})
    (found,) = cluster.records(f"t{index}", where={"value": {"f": value}}, count=0)
    assert found.value[5:] == expected.getvalue()


def test_a_string_that_is_too_precise_is_refused_with_the_reason(cluster):
    with pytest.raises(ControlError, match="holds only 3 digits after the seconds"):
        cluster.produce("t0", {"f": NOW.isoformat()}, value_schema="latest")


@pytest.mark.parametrize(
    ("branches", "stored"),
    [(["string", MILLIS], NOW.isoformat()), ([logical("int", "date"), MILLIS], NOW.replace(microsecond=999000))],
)
def test_a_union_keeps_as_much_of_a_time_as_it_can(branches, stored):
    schema = record(f=branches)
    warnings.simplefilter("ignore", KlammWarning)  # that a datetime becomes a string
    with Cluster(registry=True, seed={"schemas": [{"subject": "t-value", "schema": schema}]}) as cluster:
        cluster.produce("t", {"f": NOW}, value_schema="latest")
        (found,) = cluster.records("t")
    assert fastavro.schemaless_reader(io.BytesIO(found.value[5:]), schema) == {"f": stored}
