"""Warnings about settings that have no effect, at startup and after a change."""

from __future__ import annotations

import logging
import subprocess
import sys

import pytest

from klamm.kproto import errors
from klamm.kproto.errors import KafkaError
from klamm.server.config.broker_config import BrokerConfig
from klamm.server.config.no_effect import refuse_protection, warn_of_change
from klamm.system.properties import parse_properties


def warnings(properties: str, **more: str) -> tuple[str, ...]:
    return BrokerConfig.load(properties=parse_properties(properties), **more).warnings  # type: ignore[arg-type]


def test_one_line_for_each_reason() -> None:
    found = warnings(
        "group.share.assignor.offload.enable=false\ngroup.consumer.assignor.offload.enable=false\nnum.io.threads=16\n"
        "ssl.provider=x\nlistener.name.plaintext.ssl.provider=x"
    )
    assert sorted(line.partition(" no effect: ")[0] for line in found) == [
        "group.consumer.assignor.offload.enable, group.share.assignor.offload.enable have",
        "listener.name.plaintext.ssl.provider, ssl.provider have",
    ]
    assert all(line.partition(" no effect: ")[2] for line in found)


@pytest.mark.parametrize(
    "properties",
    [
        "num.io.threads=8\nsocket.send.buffer.bytes=102400\nssl.client.auth=none\nsasl.enabled.mechanisms=GSSAPI",
        "authorizer.class.name=\nmetric.reporters=org.apache.kafka.common.metrics.JmxReporter\nssl.cipher.suites=",
        "log.retention.ms=1000\nnum.partitions=3\nlistener.name.plaintext.max.connections=5",
    ],
)
def test_no_warning_for_defaults_and_effective_settings(properties: str) -> None:
    assert warnings(properties) == ()


def test_settings_of_a_profile_cause_no_warning() -> None:
    assert warnings("", profile="test") == ()


def test_another_replica_selector() -> None:
    [found] = warnings("replica.selector.class=org.example.Nearest")
    assert "org.example.Nearest is not available" in found
    assert warnings("replica.selector.class=org.apache.kafka.common.replica.RackAwareReplicaSelector") == ()


KAFKAS_OWN = {
    "process.roles": "broker,controller",
    "node.id": "1",
    "controller.quorum.bootstrap.servers": "localhost:9093",
    "listeners": "PLAINTEXT://:9092,CONTROLLER://:9093",
    "inter.broker.listener.name": "PLAINTEXT",
    "advertised.listeners": "PLAINTEXT://localhost:9092,CONTROLLER://localhost:9093",
    "controller.listener.names": "CONTROLLER",
    "listener.security.protocol.map": "CONTROLLER:PLAINTEXT,PLAINTEXT:PLAINTEXT,SSL:SSL,SASL_SSL:SASL_SSL",
    "num.network.threads": "3",
    "num.io.threads": "8",
    "socket.send.buffer.bytes": "102400",
    "socket.receive.buffer.bytes": "102400",
    "socket.request.max.bytes": "104857600",
    "log.dirs": "/tmp/kraft-combined-logs",
    "num.partitions": "1",
    "num.recovery.threads.per.data.dir": "1",
    "offsets.topic.replication.factor": "1",
    "share.coordinator.state.topic.replication.factor": "1",
    "share.coordinator.state.topic.min.isr": "1",
    "transaction.state.log.replication.factor": "1",
    "transaction.state.log.min.isr": "1",
    "log.retention.hours": "168",
    "log.segment.bytes": "1073741824",
    "log.retention.check.interval.ms": "300000",
}
"""The settings of Kafka's own configuration file."""


def test_a_usual_start_imports_no_tables() -> None:
    program = (
        "import sys\n"
        "from klamm.server.config.broker_config import BrokerConfig\n"
        f"config = BrokerConfig.load(profile='test', overrides={KAFKAS_OWN!r})\n"
        "assert config.warnings == (), config.warnings\n"
        "loaded = [name for name in sys.modules if name.startswith('klamm.server.config.manual')]\n"
        "assert not loaded, loaded\n"
    )
    subprocess.run([sys.executable, "-c", program], check=True, timeout=60)


def changed(caplog: pytest.LogCaptureFixture, kind: str, resource: str, **changes: str | None) -> list[str]:
    with caplog.at_level(logging.WARNING):
        warn_of_change(kind, resource, {name.replace("_", "."): text for name, text in changes.items()})  # type: ignore[arg-type]
    return caplog.messages


def test_changes_without_effect_are_logged_by_name(caplog: pytest.LogCaptureFixture) -> None:
    [line] = changed(caplog, "topic", "t", local_retention_ms="5", retention_ms="9")
    assert line.startswith("settings of topic t: local.retention.ms has no effect: tiered storage")


def test_changes_that_require_a_restart(caplog: pytest.LogCaptureFixture) -> None:
    [line] = changed(caplog, "broker", "", num_recovery_threads_per_data_dir="4", log_retention_ms="9")
    assert line.startswith("settings of all brokers: num.recovery.threads.per.data.dir ")


def test_client_quotas_have_an_effect(caplog: pytest.LogCaptureFixture) -> None:
    warn_of_change("client-quota", "user=alice", {"producer_byte_rate": "1000", "consumer_byte_rate": None})
    assert caplog.messages == []


def test_no_warning_for_changes_with_effect(caplog: pytest.LogCaptureFixture) -> None:
    assert changed(caplog, "topic", "t", retention_ms="9", remote_storage_enable="false", segment_ms=None) == []


def test_a_change_that_requires_protection_is_refused() -> None:
    config = BrokerConfig.load()
    with pytest.raises(KafkaError, match="Java classes are not available") as caught:
        refuse_protection(config.static, {"create.topic.policy.class.name": "org.example.P"})
    assert caught.value.code == errors.INVALID_CONFIG
    refuse_protection(config.static, {"listeners": "PLAINTEXT://:1", "log.retention.ms": "5", "ssl.client.auth": None})
