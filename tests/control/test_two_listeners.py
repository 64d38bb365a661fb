"""A broker tells the connections of its listeners apart."""

from klamm.kproto.messages.api_versions import ApiVersionsRequest, ApiVersionsResponse
from klamm.testing import Cluster
from klamm.testing.wire import WireClient

CONFIG = {"listeners": "A://127.0.0.1:0,B://127.0.0.1:0", "listener.security.protocol.map": "A:PLAINTEXT,B:PLAINTEXT"}


def ports_of(context):
    return [each.port for each in context.broker.metadata.image.cluster.brokers[1].listeners.values()]


def test_a_rule_for_one_connection_spares_the_other_listener():
    with Cluster(config=CONFIG) as cluster:
        rule = cluster.fault("count", api="ApiVersions", connection=3)
        for port in cluster._host.run_in_node(ports_of) * 3:
            with WireClient(f"127.0.0.1:{port}") as client:
                client.ask(ApiVersionsRequest(), 0, ApiVersionsResponse)
        assert rule.hits == 1
