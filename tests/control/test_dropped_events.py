"""`events` says if its list is cut."""

import warnings

import pytest

from klamm.coordinators.groups import group_events
from klamm.testing import Cluster
from tests.control.members import member


@pytest.mark.filterwarnings("always::klamm.testing.KlammWarning")
def test_a_full_buffer_gets_a_warning_until_the_reset(monkeypatch):
    monkeypatch.setattr(group_events, "KEPT", 2)
    with Cluster(topics=["t"]) as cluster:
        with member(cluster):
            cluster.wait(group="g")
        with warnings.catch_warnings(record=True) as caught:
            assert len(cluster.events("g")) == 2
            cluster.reset()
            cluster.events()
    assert ["may lack its beginning" in str(each.message) for each in caught] == [True]
