"""`restore` and `advance` again and again while the producers and consumers of all clients stay connected."""

from contextlib import ExitStack
from functools import partial

import pytest

from compat.clients.scenario import PARTITIONS
from compat.features.controls.test_reset_with_clients import MISS_NEW_LEADERS, NAMES, Applications
from klamm.testing import Cluster

pytestmark = [
    pytest.mark.soak("many rounds with every client library"),
    pytest.mark.needs("java", "javac", "mvn", "go", "node", "npm"),
    pytest.mark.timeout(3600),
]

ROUNDS = 3


@pytest.mark.parametrize("has_groups", [True, False], ids=["groups in the snapshot", "only topics"])
@pytest.mark.parametrize("brokers", [1, 3])
def test_each_reads_exactly_the_records_of_the_next_test(brokers, has_groups):
    with ExitStack() as stack:
        cluster = stack.enter_context(Cluster(brokers=brokers, topics=dict.fromkeys(NAMES, PARTITIONS)))
        snapshot = cluster.snapshot()
        applications = Applications(stack, cluster)
        for number in range(ROUNDS + 1):
            applications.test(number)
            # After a coordinator change, kafkajs can join twice, and so leave a second member on its connection.
            assert cluster.advance("1h")["kept_members"] - len(NAMES) in (0, int(brokers > 1)) or applications.failures
            if has_groups and not number:
                for name in NAMES:
                    cluster.wait(group=name, lag=0)
                snapshot = cluster.snapshot()
            if brokers > 1 and number:  # clients learn higher leader epochs than the snapshot has
                for name in NAMES:
                    cluster.move(name)
                applications.test(number + 100)
            applications.end_test(number, partial(cluster.restore, snapshot, timeout=30))
        print(f"{brokers} brokers: a restore takes {applications.times()}")
    assert applications.failures.keys() <= MISS_NEW_LEADERS[brokers], applications.failures
