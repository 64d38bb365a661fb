"""Fault rules for the Schema Registry."""

import json
from concurrent.futures import ThreadPoolExecutor
from urllib.error import HTTPError
from urllib.request import Request, urlopen

import pytest
from confluent_kafka.schema_registry import Schema, SchemaRegistryClient, SchemaRegistryError

from klamm.testing import Cluster, ControlError
from tests.control.fault_probes import hits_of

REGISTRY = {"api": "SchemaRegistry"}
REGISTER = {**REGISTRY, "method": "post", "path": "/subjects/*/versions"}


@pytest.fixture(scope="module")
def shared():
    with Cluster(registry=True) as running:
        yield running


@pytest.fixture
def cluster(shared):
    yield shared
    shared.reset()


def ask(url, path="/subjects", body=None):
    request = Request(url + path, body and json.dumps(body).encode(), {"Content-Type": "application/json"})
    try:
        with urlopen(request, timeout=30) as response:
            return response.status, json.load(response)
    except HTTPError as error:
        with error:
            return error.status, json.load(error)


def register(url):
    return ask(url, "/subjects/s/versions", {"schema": '"int"'})[0]


def test_a_real_client_retries_or_gets_the_error(cluster):
    settings = {"url": cluster.registry_url, "retries.wait.ms": 1, "retries.max.wait.ms": 1, "max.retries": 2}
    with SchemaRegistryClient(settings) as client:
        with cluster.fault("error", times=2, error=503, **REGISTER) as rule:
            assert client.get_subjects() == []
            schema_id = client.register_schema("a b", Schema('"int"', "AVRO"))
        assert rule.hits == 2
        with cluster.fault("error", error="40401", path="/subjects/a b/*", **REGISTRY):  # noqa: SIM117
            with pytest.raises(SchemaRegistryError) as raised:
                client.get_latest_version("a b")
        assert client.get_latest_version("a b").schema_id == schema_id
    error = raised.value
    assert (error.http_status_code, error.error_code, error.error_message) == (404, 40401, "Subject 'a b' not found.")
    assert hits_of(cluster)[-1]["text"].endswith(
        "hit GET /subjects/a b/versions/latest at the Schema Registry of node 1"
    )


@pytest.mark.parametrize(
    ("code", "status", "message"),
    [(429, 429, "HTTP 429 Too Many Requests"), (50003, 500, "Error while forwarding the request to the primary")],
)
def test_the_body_of_an_error(cluster, code, status, message):
    with cluster.fault("error", error=code, **REGISTRY):
        assert ask(cluster.registry_url) == (status, {"error_code": code, "message": message})


@pytest.mark.parametrize(("forward", "subjects"), [(False, []), (True, ["s"])])
def test_an_error_has_no_effect_unless_it_is_forwarded(cluster, forward, subjects):
    with cluster.fault("error", error=500, forward=forward, **REGISTER):
        assert register(cluster.registry_url) == 500
    assert ask(cluster.registry_url) == (200, subjects)


@pytest.mark.parametrize(("do", "subjects"), [("lose_request", []), ("lose_response", ["s"])])
def test_a_loss_closes_the_connection(cluster, do, subjects):
    with cluster.fault(do, **REGISTER), pytest.raises(ConnectionError):
        register(cluster.registry_url)
    assert ask(cluster.registry_url) == (200, subjects)


@pytest.mark.parametrize("keys", [{"do": "hold"}, {"do": "delay", "ms": "1h"}], ids=str)
@pytest.mark.parametrize(("side", "subjects"), [("request", []), ("response", ["s"])])
def test_a_request_waits_until_the_rule_is_removed(cluster, keys, side, subjects):
    with ThreadPoolExecutor(1) as pool:
        with cluster.fault(**keys, side=side, **REGISTER) as rule:
            status = pool.submit(register, cluster.registry_url)
            cluster.wait(fault=rule)
            assert (ask(cluster.registry_url), status.done()) == ((200, subjects), False)
        assert status.result() == 200


def test_a_short_delay_ends_and_a_control_runs(cluster):
    with cluster.fault("delay", ms=1, **REGISTER):
        assert register(cluster.registry_url) == 200
    with cluster.fault("run", control="create_topic new", **REGISTER):
        assert (register(cluster.registry_url), "new" in cluster.topics()) == (200, True)


def test_rules_for_kafka_and_for_the_registry_do_not_mix(cluster):
    others = [cluster.fault("lose_request", optional=True, **keys) for keys in ({}, {"api": "*"})]
    with pytest.raises(AssertionError, match="instead: GET /subjects at the Schema Registry"):  # noqa: SIM117
        with cluster.fault("count", **REGISTER):
            assert ask(cluster.registry_url) == (200, [])
    assert [rule.hits for rule in others] == [0, 0]


@pytest.mark.parametrize("process", [False, True])
def test_only_clients_are_counted_on_several_brokers_and_after_a_restart(process, tmp_path):
    seed = tmp_path / "seed.json"
    seed.write_text(json.dumps({"schemas": [{"subject": "seeded", "schema": '"long"'}]}))
    startup = ["api=SchemaRegistry,do=error,error=503,nth=3"]
    with Cluster(brokers=2, controllers=1, registry=True, process=process, faults=startup, seed=seed) as cluster:
        urls = [cluster.nodes[node].urls["registry"] for node in (1, 2)]
        assert [ask(url)[0] for url in urls * 2] == [200, 200, 503, 200]
        cluster.reset()
        assert [ask(url)[0] for url in urls * 2] == [200, 200, 503, 200]
        with cluster.fault("error", times=0, node=2, error=502, **REGISTRY):
            cluster.nodes[2].restart()
            assert [ask(cluster.nodes[node].urls["registry"])[0] for node in (1, 2)] == [200, 502]


@pytest.mark.parametrize(
    ("keys", "cause"),
    [
        ({"api": "Produce", "path": "/subjects"}, "path requires api=SchemaRegistry"),
        ({"api": "SchemaRegistry|Produce"}, "cannot be combined"),
        ({"topic": "t"}, "topic has no effect with api=SchemaRegistry"),
        ({"do": "garble", "bytes": 1}, "do must be one of error, "),
        ({"method": "SEND"}, "method must be one of"),
        ({"path": "subjects"}, "path must be a pattern"),
        ({"path": "/subjects?deleted=true"}, "without a query"),
        *(({"do": "error", "error": error}, "an HTTP status such as") for error in (200, 499, 4040, "NOT_CONTROLLER")),
    ],
    ids=lambda value: str(value)[:40],
)
def test_invalid_rules(shared, keys, cause):
    with pytest.raises(ControlError, match=cause) as raised:
        shared.fault(**{"do": "hold", **REGISTRY, **keys})
    assert (raised.value.status, shared.clear()["rules"]) == (400, [])


def test_a_cluster_without_a_registry_says_how_to_start_one():
    with Cluster() as cluster, pytest.raises(ControlError, match="registry=True") as raised:
        cluster.fault("hold", **REGISTRY)
    assert raised.value.status == 409
    with pytest.raises(RuntimeError, match="needs the Schema Registry"):
        Cluster(faults=["api=SchemaRegistry,do=hold"]).start()
