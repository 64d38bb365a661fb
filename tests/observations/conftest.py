"""A cluster that is reset for each test, with a topic `one` of one partition, and a topic `three`."""

import pytest

from klamm.observations import commits
from klamm.testing import Cluster


@pytest.fixture(scope="module")
def shared():
    with Cluster(topics=["one", "three:3"], console=True, process=False) as cluster:
        yield cluster


@pytest.fixture
def cluster(shared, monkeypatch):
    monkeypatch.setattr(commits, "_COMMIT_AGE_MIN_S", 0.0)  # so that no look-alike passes merely because it is recent
    shared.reset()
    return shared
