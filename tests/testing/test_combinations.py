"""Every option of `Cluster` works beside every other one, and every method with them."""

import itertools
import json
import os
import ssl
from base64 import b64encode

import pytest
from confluent_kafka import Producer

from compat.harness.waiting import wait_until
from klamm.kproto.messages.api_versions import ApiVersionsRequest, ApiVersionsResponse
from klamm.testing import Cluster, ClusterError
from klamm.testing.wire import WireClient
from tests.web import fetch

SERVICES = ("registry", "rest", "metrics", "console")
SWITCHES = ("process", "brokers", "controllers", "data_dir", "secure", "features", *SERVICES)
# Any two columns have all four combinations: each has a 1 in the last row, and its own two of the first five.
PAIRS = [
    *({name for name, rows in zip(SWITCHES, itertools.combinations(range(5), 2), strict=True) if row in rows}
      for row in range(5)),
    set(SWITCHES),
]  # fmt: skip
MATRIX = [
    {*itertools.compress(SWITCHES, bits), *services}
    for bits in itertools.product((0, 1), repeat=6)
    for services in ((), SERVICES, ("http",), *([name] for name in SERVICES))
]


def feature_levels(address, tls=None):
    with WireClient(address, tls=tls) as client:
        request = ApiVersionsRequest(client_software_name="test", client_software_version="1")
        return {
            row.name: row.max_version_level for row in client.ask(request, 3, ApiVersionsResponse).finalized_features
        }


def test_the_quick_rows_have_all_pairs():
    for first, second in itertools.combinations(SWITCHES, 2):
        assert len({(first in row, second in row) for row in PAIRS}) == 4


@pytest.mark.parametrize(
    "on",
    [*PAIRS, *(pytest.param(row, marks=pytest.mark.soak("CI runs all pairs")) for row in MATRIX)],
    ids=lambda on: "-".join(sorted(on)),
)
def test_combination(on, tmp_path):
    values = {"brokers": 3, "controllers": 1, "data_dir": tmp_path, "secure": "tls,scram,acl"}
    values["features"] = {"share.version": 0, "metadata.version": 27}
    config = {"replica.fetch.backoff.ms": 20}
    with Cluster(config=config, **{name: values.get(name, True) for name in on}) as cluster:
        assert list(cluster.nodes) == [1, *[2, 3] * ("brokers" in on), *[101] * ("controllers" in on)]
        assert {node.pid == os.getpid() for node in cluster.nodes.values()} == {"process" not in on}
        tls = ssl.create_default_context(cafile=cluster.client_config["ssl.ca.location"]) if "secure" in on else None
        levels = feature_levels(cluster.nodes[1].bootstrap_servers, tls)
        assert (levels["metadata.version"] == 27 and "share.version" not in levels) == ("features" in on)
        assert ("security.protocol=SASL_SSL" in cluster.client_properties) == ("secure" in on)

        def call(url, body=None, status=200):
            headers = {"authorization": f"Basic {b64encode(b'admin:admin-secret').decode()}"} if tls else {}
            headers["content-type"] = "application/json"
            response = fetch(url, tls, headers, body and json.dumps(body).encode())
            assert response[0] == status, response
            return response[1]

        def check_services(records):
            services = SERVICES if "http" in on else [name for name in SERVICES if name in on]
            assert set(cluster.nodes[1].urls) == set(services)
            for name in set(SERVICES) - set(services):
                with pytest.raises(ClusterError, match=f"{name}=True"):
                    getattr(cluster, f"{name}_url")
            if "registry" in services:
                assert json.loads(call(f"{cluster.registry_url}/subjects/s/versions", {"schema": '"int"'}))["id"] == 1
            if "rest" in services:
                assert len(call(f"{cluster.rest_url}/topics/t/records").splitlines()) == records
            if "metrics" in services:
                assert b"# TYPE" in call(cluster.metrics_url)
            if "console" in services:
                assert b"<html" in call(cluster.console_url)

        def produce():
            producer, errors = Producer({**cluster.client_config, "log_level": 0, "linger.ms": 0}), []
            producer.produce("t", b"value", on_delivery=lambda error, _: errors.append(error))
            assert producer.flush(30) == 0 and errors == [None]

        cluster.create_topic("t")
        assert "t" in cluster.topics() and cluster.leader("t") in cluster.nodes
        produce()
        check_services(records=1)
        node = cluster.nodes[cluster.leader("t")]
        before = node.bootstrap_servers, node.urls
        node.restart()
        assert node.is_running and (node.bootstrap_servers, node.urls) == before
        produce()
        check_services(records=2)
        cluster.reset()
        assert cluster.topics() == []
        if "registry" in node.urls:
            wait_until(lambda: call(f"{cluster.registry_url}/subjects") == b"[]", "the registry is empty")
        cluster.create_topic("t")
        check_services(records=0)
        node.kill()
        assert not node.is_running
