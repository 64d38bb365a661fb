"""A new cluster for each test, and a `world` of raw clients on it. A module can replace either fixture."""

import pytest

from klamm.testing import Cluster
from tests.control.timer_world import CONFIG, world_of


@pytest.fixture
def cluster():
    with Cluster(config=CONFIG) as cluster:
        yield cluster


@pytest.fixture
def world(cluster):
    with world_of(cluster) as world:
        yield world
