"""`restore` and `advance` again and again while the producers and consumers of all clients stay connected."""

import statistics
import time
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, closing

import pytest

from compat.clients.client_libraries import LIBRARIES
from compat.clients.scenario import PARTITIONS
from compat.features.controls.test_reset_with_clients import KINDS, Application
from klamm.testing import Cluster

pytestmark = [
    pytest.mark.soak,
    pytest.mark.needs("java", "javac", "mvn", "go", "node", "npm"),
    pytest.mark.timeout(3600),
]

ROUNDS = 3


@pytest.mark.parametrize("has_groups", [True, False], ids=["groups in the snapshot", "only topics"])
@pytest.mark.parametrize("brokers", [1, 3])
def test_each_reads_exactly_the_records_of_the_next_test(brokers, has_groups):
    names = [f"{library}-{protocol}" for library, protocol in KINDS]
    failures, seconds = {}, []
    with ExitStack() as stack:
        cluster = stack.enter_context(Cluster(brokers=brokers, topics=dict.fromkeys(names, PARTITIONS)))
        snapshot = cluster.snapshot()
        clients = {each.name: stack.enter_context(each.opened()) for each in LIBRARIES if each.name in dict(KINDS)}
        servers = cluster.nodes[1].bootstrap_servers
        applications = [
            stack.enter_context(closing(Application(name, clients[library], protocol, servers)))
            for name, (library, protocol) in zip(names, KINDS, strict=True)
        ]
        pool = stack.enter_context(ThreadPoolExecutor(len(applications)))
        for number in range(ROUNDS + 1):
            running = [each for each in applications if each.name not in failures]
            sent = list(pool.map(Application.test, running, [number] * len(running)))
            assert cluster.advance("1h")["kept_members"] == len(names) or failures
            if has_groups and not number:
                for name in names:
                    cluster.wait(group=name, lag=0)
                snapshot = cluster.snapshot()
            if brokers > 1 and number:  # clients learn higher leader epochs than the snapshot has
                for name in names:
                    cluster.move(name)
                more = pool.map(Application.test, running, [number + 100] * len(running))
                sent = [sorted(first + second) for first, second in zip(sent, more, strict=True)]
            began = time.monotonic()
            cluster.restore(snapshot, timeout=30)
            seconds.append(time.monotonic() - began)
            for application, values in zip(running, sent, strict=True):
                if application.failure or sorted(application.values) != values:
                    failures[application.name] = f"test {number}: {application.failure or sorted(application.values)}"
                    print(application.name, failures[application.name][:600])
                application.values = []
        print(f"{brokers} brokers: a restore takes {statistics.median(seconds):.2f} s, at most {max(seconds):.2f} s")
    assert not failures
