"""A fault rule or snapshot of another cluster gets a warning."""

import warnings

import pytest

from klamm.testing import Cluster


@pytest.mark.filterwarnings("always::klamm.testing.KlammWarning")
def test_only_a_handle_of_another_cluster_gets_a_warning():
    with Cluster() as one, Cluster() as other, warnings.catch_warnings(record=True) as caught:
        for owner in (other, one):
            snapshot, fault = owner.snapshot(), owner.fault("count", optional=True)
            other.wait(fault=fault, hits=0)
            other.restore(snapshot)
            assert len(caught) == (0 if owner is other else 2)
    assert "wait: this fault rule belongs to another cluster" in str(caught[0].message)
    assert "restore: this snapshot belongs to another cluster" in str(caught[1].message)
