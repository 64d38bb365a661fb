"""A pytest plugin that gives kafka-python's integration tests a `Cluster` as their broker, whatever its engine."""

import shutil
from pathlib import Path

import pytest

from compat.clients.kafka_python import external_broker
from compat.clients.kafka_python.external_broker import SETTINGS, ExternalBroker
from compat.clients.kafka_python.integration import sdist
from klamm.testing import Cluster

UNFIT = {
    "test_create_partitions": "it needs a broker with the id 0",
    "test_describe_configs_broker_resource_returns_configs": "it needs advertised.listeners in the broker's file",
}


class ClusterBroker(ExternalBroker):
    """Its user is that of `secure`, too."""

    def __init__(self, transport: str, sasl_mechanism: str | None, partitions: int) -> None:
        self.transport, self.sasl_mechanism, self.partitions = transport, sasl_mechanism, partitions
        self.replicas, self.zookeeper, self.child = 1, None, self
        config = {name: value for name, value in SETTINGS.items() if name != "node.id"} | {"num.partitions": partitions}
        secure = "tls" if transport == "SSL" else sasl_mechanism and sasl_mechanism.partition("-")[0].lower()
        if sasl_mechanism == "SCRAM-SHA-256":
            pytest.skip("secure has SCRAM-SHA-512")
        self._cluster = Cluster(config=config, secure=secure).start()
        self.host, port = self._cluster.bootstrap_servers.split(":")
        self.port = int(port)
        if authority := self._cluster.client_config.get("ssl.ca.location"):
            self.ssl_dir = str(Path(authority).parent)
            shutil.copy(authority, Path(self.ssl_dir, "ca-cert"))

    def dump_logs(self) -> None:
        """klamm's plugin prints the report."""

    def close(self) -> None:
        self._cluster.stop()


def pytest_runtest_setup(item: pytest.Item) -> None:
    if item.name in UNFIT:
        pytest.skip(UNFIT[item.name])


@pytest.hookimpl(tryfirst=True)
def pytest_load_initial_conftests() -> None:
    external_broker.install(sdist(), ClusterBroker)
