"""A bare number that is probably in another unit gets a warning."""

import warnings
from datetime import timedelta

import pytest

from klamm.control.units import doubt_about_seconds
from klamm.testing import Cluster, ControlError, KlammWarning

pytestmark = pytest.mark.filterwarnings("error::klamm.testing.KlammWarning")


@pytest.fixture(scope="module")
def cluster():
    with Cluster(topics={"t": {"records": ["a"]}}) as cluster:
        yield cluster


@pytest.mark.parametrize("value", [1000, 5000.0, "45000", 60_000, 900_000, 3_600_000, 86_400_000])
def test_round_milliseconds_are_doubted(value):
    assert doubt_about_seconds("by", value)


@pytest.mark.parametrize("value", [None, 0, 600, 3600, 36_000, 86_400, 432_000, 2_592_000, "5000s", timedelta(0, 5000)])
def test_usual_seconds_are_not_doubted(value):
    assert not doubt_about_seconds("by", value)


@pytest.mark.parametrize(
    ("call", "bare", "with_unit"),
    [
        (lambda cluster, value: cluster.wait(topic="t", timeout=value), 5000, "5000s"),
        (lambda cluster, value: cluster.records("t", where=bool, timeout=value), 5000, "5000s"),
        (lambda cluster, value: cluster.run(dict).wait(value), 5000, "5000s"),
        (lambda cluster, value: cluster.advance(value), 60_000, "60000ms"),
        (lambda cluster, value: cluster.fault("delay", ms=value, optional=True).clear(), 0.5, "0.5s"),
    ],
    ids=["timeout", "predicate", "application", "advance", "delay"],
)
def test_a_bare_number_gets_one_warning(cluster, call, bare, with_unit):
    with warnings.catch_warnings(record=True, action="always", category=KlammWarning) as caught:
        call(cluster, with_unit)
        assert not caught
        call(cluster, bare)
    assert [f"={bare} is in " in str(each.message) for each in caught] == [True]


def test_a_long_during_needs_its_unit(cluster):
    with pytest.raises(ControlError, match=r'during=500 is in seconds\. Write "500ms"'):
        cluster.wait(topic="t", max_records=0, during=500)
