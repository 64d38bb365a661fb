"""Runs the tests of the request log with Kafka as the engine, where the proxy records it."""

import pytest

from klamm.control.errors import ControlError
from klamm.testing import Cluster
from tests.control.request_log import SMALL, ask, connect, produce
from tests.control.test_requests import (  # noqa: F401
    shared,
    test_a_garbled_response_is_logged_as_the_client_got_it,
    test_a_pipeline_with_acks_0_and_other_requests,
    test_a_request_is_logged_while_it_waits_behind_another,
    test_delayed_dropped_and_throttled_responses,
    test_faults,
    test_fetch_with_a_session_and_large_responses,
    test_filters_and_their_mistakes,
    test_malformed_and_huge_requests,
    test_produce,
    test_real_clients,
    test_topic_ids_keep_their_names_after_a_deletion,
)

pytestmark = [pytest.mark.soak("starts real Kafka"), pytest.mark.needs("java", "mvn")]


@pytest.fixture(scope="module")
def running():
    with Cluster(topics=["t:2", "u"], config=SMALL, engine="kafka") as cluster:
        yield cluster


def test_the_log_survives_a_kill(running):
    running.reset()
    with connect(running) as client:
        ask(client, produce(), 9)
    running.nodes[1].kill()
    assert [each["api"] for each in running.requests()] == ["Produce"]


def test_with_tls_there_is_no_log(monkeypatch):
    monkeypatch.setattr("klamm.testing.hook.watchers", [])  # the pytest plugin would skip this test
    with Cluster(engine="kafka", secure="tls") as cluster, pytest.raises(ControlError, match="use TLS") as raised:
        cluster.requests()
    assert raised.value.status == 501
