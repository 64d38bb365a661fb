"""The cluster options `first_node_id`, `listeners` and `skip_unsupported`."""

from contextlib import contextmanager

import pytest
from confluent_kafka.admin import AdminClient

from klamm.findings import Refusal
from klamm.launch.plan import plan_cluster
from klamm.launch.spec import ClusterSpec
from klamm.testing.cluster_thread import ClusterThread

FREE = "PLAINTEXT://127.0.0.1:0"
LOGIN = 'org.apache.kafka.common.security.plain.PlainLoginModule required user_ann="tea";'


@contextmanager
def running(as_processes=False, **options):
    cluster = ClusterThread(ClusterSpec(memory=True, port=0, **options).for_tests(), as_processes=as_processes)
    try:
        yield cluster
    finally:
        cluster.stop()


@pytest.mark.parametrize(("brokers", "controllers", "as_processes"), [(1, 0, False), (3, 0, False), (2, 1, True)])
def test_brokers_from_0_keep_their_listeners_after_a_restart(brokers, controllers, as_processes):
    settings = {"sasl.enabled.mechanisms": "PLAIN", "listener.name.sasl_plaintext.plain.sasl.jaas.config": LOGIN}
    listeners = [f"SASL_PLAINTEXT://127.0.0.1:0,{FREE}"] * brokers
    layout = {"brokers": brokers, "controllers": controllers, "first_node_id": 0, "listeners": listeners}
    with running(as_processes, settings=settings, topics=[f"orders:1:{brokers}"], **layout) as cluster:
        servers = cluster.ready()["bootstrap_servers"]
        cluster.run_control("node", {"id": 0, "do": "restart"})
        assert cluster.ready()["bootstrap_servers"] == servers
        login = {"sasl.mechanism": "PLAIN", "sasl.username": "ann", "sasl.password": "tea"}
        admin = AdminClient({"bootstrap.servers": servers, "security.protocol": "SASL_PLAINTEXT", **login})
        assert sorted(admin.list_topics(timeout=30).topics["orders"].partitions[0].replicas) == list(range(brokers))
        del admin


def test_unknown_settings_are_skipped_with_a_warning(caplog):
    settings = {"auto.offset.reset": "earliest", "num.partitions": "4"}
    (node,) = plan_cluster(ClusterSpec(memory=True, settings=settings, skip_unsupported=True), {}).nodes
    assert node.config().int("num.partitions") == 4
    assert "auto.offset.reset" in caplog.text


@pytest.mark.parametrize("name", ["create.topic.policy.class.name", "authorizer.class.name"])
def test_a_protection_is_skipped_only_if_that_is_allowed(name):
    spec = ClusterSpec(memory=True, settings={name: "shop.Guard"}, skip_unsupported=True)
    with pytest.raises(Refusal, match=f"{name}=shop.Guard.* allow=missing-protection"):
        plan_cluster(spec, {})
    among_settings = spec._replace(settings={**spec.settings, "allow": "missing-protection"})
    for allowed in among_settings, spec._replace(allow=["missing-protection"]):
        assert name not in plan_cluster(allowed, {}).nodes[0].overrides


@pytest.mark.parametrize(
    ("options", "reason"),
    [
        ({"first_node_id": -1}, "0 or more"),
        ({"first_node_id": 100, "brokers": 2, "controllers": 1}, "at most 99"),
        ({"first_node_id": 0, "settings": {"broker.id": "4"}}, "the setting broker.id"),
        ({"first_node_id": 0, "secure": "tls"}, "cannot be combined with first_node_id"),
        ({"listeners": [FREE], "brokers": 2}, "one item for each broker"),
        ({"listeners": [FREE], "port": 9092}, "cannot be combined with --port"),
        ({"listeners": [FREE, "SSL://127.0.0.1:0"], "brokers": 2}, "the same names"),
        ({"listeners": [FREE, "9092"], "brokers": 2}, "NAME://host:port"),
        ({"listeners": [f"{FREE},CONTROLLER://127.0.0.1:0"], "brokers": 1}, "no CONTROLLER listener"),
        ({"skip_unsupported": True, "brokers": 2, "port": 0, "settings": {"num.partitions": "x"}}, "num.partitions"),
    ],
)
def test_bad_options(options, reason):
    with pytest.raises(ValueError, match=reason):
        plan_cluster(ClusterSpec(memory=True, **options), {})
