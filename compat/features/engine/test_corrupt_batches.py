"""Runs the tests of `fault("corrupt")` with Kafka as the engine, where the proxy applies the rule."""

import pytest

from klamm.testing import Cluster
from tests.control.test_corrupt_batches import (  # noqa: F401
    shared,
    test_a_waiting_fetch_does_not_bypass_a_new_rule,
    test_markers_and_skipped_records_do_not_count,
    test_only_records_of_the_selected_partition_count,
    test_real_clients_fail_their_check_with_each_codec,
)

pytestmark = [pytest.mark.soak("starts real Kafka"), pytest.mark.needs("java", "mvn")]


@pytest.fixture(scope="module")
def running():
    with Cluster(topics=["t:2", "u"], engine="kafka") as cluster:
        yield cluster
