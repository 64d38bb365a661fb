"""A replay stores each record at most once, and never stores the placeholder of a secret."""

import json
import time

import pytest

from compat.features.commands.in_process import klamm
from klamm.client.blocking import Client
from klamm.client.configs import BROKER, alter_configs, describe_configs
from klamm.client.operation import ANY_BROKER, Send
from klamm.client.producing import NewRecord, Producer
from klamm.kproto.messages.alter_configs import AlterConfigsRequest
from klamm.kproto.messages.create_topics import CreateTopicsRequest
from klamm.proxy import replay
from klamm.proxy.secrets import hide_secrets
from klamm.testing import Cluster


def recorded(proxied, path, operation):
    """Run a client operation through a proxy, and write its trace."""
    proxy = proxied()
    with Client([proxy.address], time) as client:
        client.run(operation)
    path.write_text("".join(proxy.call(lambda: list(proxy.recorded))))
    return str(path)


@pytest.fixture
def three_records(cluster, proxied, tmp_path):
    """Return the trace of one Produce request with a record for each of three partitions."""
    cluster.reset()
    cluster.create_topic("orders", 3)
    records = [NewRecord(index, None, b"x") for index in range(3)]
    return recorded(proxied, tmp_path / "trace", Producer("orders", 0).produce(records, int(time.time() * 1000)))


def test_a_missing_partition_does_not_multiply_the_other_records(three_records, monkeypatch):
    monkeypatch.setattr(replay, "_RETRY_TIMEOUT_MS", 300)
    with Cluster(topics={"orders": 2}) as target:
        done = klamm("proxy", "replay", three_records, "--to", target.bootstrap_servers)
        assert sorted(record.partition for record in target.records("orders")) == [0, 1]
    assert done.status == 1
    assert "Produce" in done.out


def test_a_partition_that_recovers_gets_its_record_and_the_responses_are_equal(three_records):
    with Cluster(topics={"orders": 3}) as target:
        with target.fault("error", api="Produce", partition=1, times=2, error="NOT_LEADER_OR_FOLLOWER"):
            done = klamm("proxy", "replay", three_records, "--to", target.bootstrap_servers)
        assert sorted(record.partition for record in target.records("orders")) == [0, 1, 2]
    assert done.status == 0, done.out
    assert "2 requests repeated" in done.out


@pytest.mark.parametrize(
    ("name", "value"),
    [
        ("audit.plugin.key", "made-up"),
        ("audit.plugin.url", "https://app:made-up@example.invalid/"),
        ("audit.plugin.url", "jdbc:postgresql://example.invalid/db?user=app&password=made-up"),
        ("audit.plugin.url", "https://made-up@example.invalid/"),
        ("audit.plugin.url", "https://example.invalid/?key=made-up"),
        ("audit.plugin.url", "jdbc:oracle:thin:scott/made-up@example.invalid"),
    ],
)
def test_a_secret_setting_is_neither_recorded_nor_replayed(proxied, tmp_path, name, value):
    path = tmp_path / "trace"
    trace = recorded(proxied, path, alter_configs(BROKER, "", [(name, value), ("log.retention.ms", "777777")]))
    frames = [bytes.fromhex(json.loads(line).get("hex", "")) for line in path.read_text().splitlines()]
    assert name.encode() in b"".join(frames)
    assert b"made-up" not in b"".join(frames)
    with Cluster() as target, Client([target.bootstrap_servers], time) as client:
        done = klamm("proxy", "replay", trace, "--to", target.bootstrap_servers, "--json")
        stored = {row.name: row.value for row in client.run(describe_configs(BROKER, [""]))[""]}
    assert name not in stored
    assert stored["log.retention.ms"] == "777777"
    assert json.loads(done.out.splitlines()[-1])["left_out"] == 0
    assert f"settings whose secrets are hidden were not sent ('{name}')" in done.err


def asked(request):
    """Send a request, whatever its response says."""
    yield Send(ANY_BROKER, request)


def test_a_topic_is_created_without_its_hidden_setting(proxied, tmp_path):
    topic = CreateTopicsRequest.CreatableTopic
    configs = [topic.CreatableTopicConfig(name="audit.password", value="made-up")]
    row = topic(name="audited", num_partitions=1, replication_factor=1, configs=configs)
    trace = recorded(proxied, tmp_path / "trace", asked(CreateTopicsRequest(topics=[row], timeout_ms=30_000)))
    with Cluster() as target:
        done = klamm("proxy", "replay", trace, "--to", target.bootstrap_servers)
        assert "audited" in klamm("topics", "list", "-b", target.bootstrap_servers).out
    assert "were not sent ('audit.password')" in done.err


def test_a_request_that_replaces_all_settings_is_left_out(proxied, tmp_path):
    resource = AlterConfigsRequest.AlterConfigsResource
    configs = [resource.AlterableConfig(name="audit.password", value="made-up")]
    request = AlterConfigsRequest(resources=[resource(resource_type=BROKER, resource_name="", configs=configs)])
    trace = recorded(proxied, tmp_path / "trace", asked(request))
    with Cluster() as target:
        done = klamm("proxy", "replay", trace, "--to", target.bootstrap_servers)
    assert "0 not in the trace, 1 not sent because of hidden secrets" in done.out


@pytest.mark.parametrize(
    ("name", "value"),
    [("listeners", "INTERNAL://:9092,TOKEN://localhost:9093"), ("listener.security.protocol.map", "AUTH:SASL_SSL")],
)
def test_a_listeners_name_is_no_secret(name, value):
    resource = AlterConfigsRequest.AlterConfigsResource
    row = resource(resource_type=BROKER, resource_name="", configs=[resource.AlterableConfig(name=name, value=value)])
    assert not hide_secrets(AlterConfigsRequest(resources=[row]))
