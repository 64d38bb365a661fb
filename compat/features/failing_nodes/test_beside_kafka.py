"""Clients see the same when a leader is paused or isolated on klamm as on Kafka. `-s` prints what they see."""

import os
from concurrent.futures import ThreadPoolExecutor

import pytest

from compat.features.failing_nodes import clusters, libraries, trial

pytestmark = [
    pytest.mark.soak("waits for the failovers of three real Kafka nodes"),
    pytest.mark.needs("java", "javac", "mvn", "go", "ip"),
    pytest.mark.skipif(os.geteuid() != 0, reason="not applicable: network namespaces need root"),
    pytest.mark.timeout(900),
]
LIBRARIES = ("java", "librdkafka", "franz-go")


def without_races(outcomes, failure):
    """Remove the results that depend on a race in the client, and so vary between runs on the same server."""
    for library in LIBRARIES:
        # The last record fails if the producer has not refreshed its metadata since the failover.
        without_retries = outcomes[f"{library} acks=all without retries"]
        del without_retries["after"]
        without_retries["stored"] = without_retries["stored"].removesuffix(" after")
        # A consumer whose session has expired may fetch before it notices. It then reads that record again.
        consumer = outcomes[f"{library} consumer"]
        consumer["read"] = consumer["read"].replace("during during", "during")
        if failure == "isolate":
            # A client finds the new leader only if it happens to ask another broker for metadata.
            del outcomes[f"{library} acks=all"][trial.WENT_ON]
            del consumer[trial.WENT_ON]
    return outcomes


@pytest.fixture(scope="module")
def run_on_both():
    with clusters.kafka() as kafka, clusters.klamm() as klamm, libraries.opened() as opened:

        def run(failure):
            with ThreadPoolExecutor() as pool:
                on_kafka, on_klamm = pool.map(lambda cluster: trial.run(cluster, opened, failure), [kafka, klamm])
            for name in on_kafka:
                print(f"{failure}, {name}\n  Kafka: {on_kafka[name]}\n  klamm: {on_klamm[name]}")
            return without_races(on_kafka, failure), without_races(on_klamm, failure)

        yield run


def test_a_paused_leader(run_on_both):
    on_kafka, on_klamm = run_on_both("pause")
    assert on_klamm == on_kafka
    assert set(on_klamm["single requests"].values()) == {"no response"}
    for library in LIBRARIES:
        assert on_klamm[f"{library} acks=all"]["stored"] == "before during after"
        assert on_klamm[f"{library} consumer"]["read"] == "before during after"


def test_an_isolated_leader(run_on_both):
    on_kafka, on_klamm = run_on_both("isolate")
    assert on_klamm == on_kafka
    for library in LIBRARIES:
        lost = on_klamm[f"{library} acks=1"]
        assert (lost["during"], lost["stored"]) == ("acknowledged", "before after")
        assert on_klamm[f"{library} acks=all"]["stored"] == "before during after"
        assert on_klamm[f"{library} consumer"]["read"] == "before during after"
