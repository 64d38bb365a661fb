"""Tests that `advance` on klamm expires each timer as real time does on Kafka. `-s` prints the outcomes."""

from concurrent.futures import ThreadPoolExecutor

import pytest

from compat.harness.targets import KafkaTarget
from klamm.testing import Cluster
from tests.control.timer_scenarios import SCENARIOS, World, join, settings

pytestmark = pytest.mark.soak("starts real Kafka")

SECOND_MS, MINUTE_MS = 1000, 60_000
CHECKS = (
    "log.initial.task.delay.ms",
    "log.retention.check.interval.ms",
    "log.cleaner.backoff.ms",
    "offsets.retention.check.interval.ms",
    "producer.id.expiration.check.interval.ms",
    "transaction.abort.timed.out.transaction.cleanup.interval.ms",
    "transaction.remove.expired.transaction.cleanup.interval.ms",
)


@pytest.fixture(scope="module")
def on_kafka():
    """The outcome of each scenario. They run at the same time, as most of it is waiting."""
    quick = {**dict.fromkeys(CHECKS, "200"), "log.cleaner.dedupe.buffer.size": str(8 << 20), "log.cleaner.threads": "4"}
    with KafkaTarget({**settings(SECOND_MS), **quick}) as kafka:

        def run(name):
            with World(kafka.bootstrap, SECOND_MS) as world:
                return SCENARIOS[name][0](world)

        with World(kafka.bootstrap, SECOND_MS) as warm:  # the first use of a coordinator takes seconds
            warm.create_topic()
            warm.begin_transaction(warm.init_producer(), "a")
            join(warm, "share", 1)
        with ThreadPoolExecutor(len(SCENARIOS)) as pool:
            return {name: pool.submit(run, name) for name in SCENARIOS}


@pytest.mark.parametrize("name", SCENARIOS)
def test_the_outcomes_before_and_after_the_deadline_are_equal(on_kafka, name):
    with (
        Cluster(config=settings(MINUTE_MS)) as cluster,
        World(cluster.bootstrap_servers, MINUTE_MS, lambda _, span_ms: cluster.advance(span_ms / 1000)) as world,
    ):
        run, recorded = SCENARIOS[name]
        on_klamm = run(world)
    print(f"\n{name}: Kafka {on_kafka[name].result()}, klamm {on_klamm}")
    assert on_klamm == on_kafka[name].result() == recorded
