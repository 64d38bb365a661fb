"""The hints of `produce` and `consume` for a topic with a schema."""

from argparse import Namespace

import pytest

from klamm.cli.commands import registry_hints as hints
from klamm.cli.connecting import access_of, open_client, parse_bootstrap
from klamm.testing import Cluster

ARGS = Namespace(registry=None, command_config=None)
SEED = {
    "schemas": [{"subject": "typed-value", "schema": '"long"'}],
    "topics": {"typed": {"value_schema": "latest", "records": [7]}, "long": {"records": [(7).to_bytes(8)]}, "empty": 1},
}


@pytest.fixture(autouse=True)
def patient(monkeypatch):
    monkeypatch.setattr(hints, "_TIMEOUT_S", 30)


def connect(cluster):
    return open_client(parse_bootstrap(cluster.bootstrap_servers), access_of(ARGS), 30)


def both(client, topic, args=ARGS):
    return (hints.hint_for_produce(client, args, topic),)


def test_hints_name_the_brokers_registry_or_else_what_the_records_show(monkeypatch):
    with Cluster(registry=True, seed=SEED) as cluster, connect(cluster) as client:
        assert all(hint.endswith(f"pass --registry {cluster.registry_url}") for hint in both(client, "typed"))
        assert both(client, "long") == both(client, "typed", Namespace(registry="")) == ("",)
        assert not hints.is_confirmed(hints.find_registry(client)._replace(cluster_id="other"), 30)
        monkeypatch.setattr(hints, "find_registry", lambda client: None)  # as with Apache Kafka
        assert all("looks like schema id 1" in hint and "URL of your" in hint for hint in both(client, "typed"))
        assert hints.hint_for_produce(client, ARGS, "empty") == ""
        assert not cluster.report()["errors"]


def test_a_hint_sends_no_request_that_acls_deny():
    settings = {"authorizer.class.name": "org.apache.kafka.metadata.authorizer.StandardAuthorizer"}
    with Cluster(registry=True, config=settings) as cluster, connect(cluster) as client:
        assert hints.find_registry(client) is None
        assert not cluster.report()["errors"]
