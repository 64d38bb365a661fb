"""A `server.properties` as in production starts klamm and Kafka unchanged, and clients see no difference."""

from __future__ import annotations

import ssl
import subprocess
from collections.abc import Callable, Sequence
from functools import partial
from pathlib import Path
from typing import Any

import pytest
from confluent_kafka import Consumer, KafkaException, Producer, ThrottleEvent
from confluent_kafka.admin import (
    AclBinding,
    AclOperation,
    AclPermissionType,
    AdminClient,
    NewTopic,
    ResourcePatternType,
    ResourceType,
)

from compat.features.security.test_cluster import answers
from compat.harness.access import Access, connect
from compat.harness.ports import free_port
from compat.harness.targets import KafkaTarget, KlammTarget, ProcessTarget
from compat.harness.waiting import wait_until
from klamm.kproto.messages.alter_client_quotas import AlterClientQuotasRequest, AlterClientQuotasResponse
from klamm.presets.certificates import CertificateFiles, certificates

pytestmark = pytest.mark.not_in_ci("starts real Kafka")

TEMPLATE = Path(__file__).with_name("server.properties")
CLUSTER_ID = "MkU3OEVBNTcwNTJENDM2Qk"
CREDENTIALS = [
    option
    for user in ("broker", "admin", "alice", "bob")
    for option in ("--add-scram", f"SCRAM-SHA-512=[name={user},password={user}-secret]")
]


def write_file(target: ProcessTarget, files: CertificateFiles) -> Path:
    values = {
        "PORT": target.port,
        "BROKER_PORT": free_port(),
        "CONTROLLER_PORT": free_port(),
        "FOLDER": files.server.parent,
        "DATA": target.data_dir,
    }
    text = TEMPLATE.read_text()
    for name, value in values.items():
        text = text.replace(f"@{name}@", str(value))
    path = target.directory / "server.properties"
    path.write_text(text)
    return path


class Klamm(KlammTarget):
    """Started with nothing but the file."""

    def __init__(self, files: CertificateFiles) -> None:
        super().__init__()
        self._file, self._is_open = write_file(self, files), answers(files)
        command = [self.python, "-m", "klamm", "format", "--config", str(self._file), "--cluster-id", CLUSTER_ID]
        subprocess.run([*command, *CREDENTIALS], check=True, capture_output=True, text=True, timeout=60)

    def _command(self) -> Sequence[str]:
        return [self.python, "-m", "klamm", "start", "--config", str(self._file)]

    def _is_ready(self) -> bool:
        return bool(self._is_open(self.port))


class Kafka(KafkaTarget):
    def __init__(self, files: CertificateFiles) -> None:
        super().__init__()
        self._file, self._is_open = write_file(self, files), answers(files)

    def _command(self) -> Sequence[str]:
        if not self._is_formatted:
            self._format(self._file)
        return self._java("kafka.Kafka", str(self._file))

    def _format_arguments(self) -> Sequence[str]:
        return ["--standalone", *CREDENTIALS]

    def _is_ready(self) -> bool:
        return bool(self._is_open(self.port))


def error_of(action: Callable[[], Any]) -> str:
    try:
        action()
    except KafkaException as error:
        return str(error.args[0].name())
    return ""


def limit_alice(target: ProcessTarget, files: CertificateFiles) -> None:
    """Let her write 10 KB a second."""
    access = Access(ssl.create_default_context(cafile=str(files.authority)), "SCRAM-SHA-512", "admin", "admin-secret")
    entry = AlterClientQuotasRequest.EntryData
    entity = [entry.EntityData(entity_type="user", entity_name="alice")]
    ops = [entry.OpData(key="producer_byte_rate", value=10_000.0, remove=False)]
    request = AlterClientQuotasRequest(entries=[entry(entity=entity, ops=ops)], validate_only=False)
    with connect(f"127.0.0.1:{target.port}", 30.0, "test", access) as wire:
        assert wire.ask(request, 1, AlterClientQuotasResponse).entries[0].error_code == 0


def scenario(target: ProcessTarget, files: CertificateFiles) -> dict[str, Any]:
    """What four people see who use the broker."""

    def client(user: str, password: str = "") -> dict[str, Any]:
        return {
            "bootstrap.servers": f"localhost:{target.port}",
            "security.protocol": "SASL_SSL",
            "ssl.ca.location": str(files.authority),
            "sasl.mechanism": "SCRAM-SHA-512",
            "sasl.username": user,
            "sasl.password": password or f"{user}-secret",
            "log_level": 0,
        }

    admin = AdminClient(client("admin"))

    def partitions_of(topic: str) -> int:
        return len(admin.list_topics(topic, timeout=30).topics[topic].partitions)

    seen: dict[str, Any] = {"partitions": {}}
    for name in ("orders", "other"):
        admin.create_topics([NewTopic(name)])[name].result(30)
        seen["partitions"][name] = wait_until(partial(partitions_of, name), target.log_tail)

    def allow(user: str, operation: AclOperation, kind: ResourceType, name: str) -> None:
        pattern = ResourcePatternType.PREFIXED
        acl = AclBinding(kind, name, pattern, f"User:{user}", "*", operation, AclPermissionType.ALLOW)
        admin.create_acls([acl])[acl].result(30)

    allow("alice", AclOperation.WRITE, ResourceType.TOPIC, "ord")
    allow("bob", AclOperation.READ, ResourceType.TOPIC, "ord")
    allow("bob", AclOperation.READ, ResourceType.GROUP, "bobs-")

    def produce(user: str, topic: str, size: int = 10) -> str:
        delivered: list[Any] = []
        producer = Producer({**client(user), "message.timeout.ms": 20_000, "throttle_cb": throttled.append})
        producer.produce(topic, bytes(size), partition=0, on_delivery=lambda error, _: delivered.append(error))
        producer.flush(30)
        return str(delivered[0].name()) if delivered[0] is not None else ""

    def consume(user: str, group: str) -> str:
        consumer = Consumer({**client(user), "group.id": group, "auto.offset.reset": "earliest"})
        try:
            consumer.subscribe(["orders"])
            message = consumer.poll(20)
            assert message is not None
            return "a record" if (error := message.error()) is None else str(error.name())
        finally:
            consumer.close()

    throttled: list[ThrottleEvent] = []
    seen["alice writes"] = produce("alice", "orders"), produce("alice", "other")
    seen["bob writes"] = produce("bob", "orders")
    seen["alice reads"] = consume("alice", "bobs-group")
    seen["bob reads"] = consume("bob", "bobs-group"), consume("bob", "other-group")
    seen["bob lists"] = sorted(AdminClient(client("bob")).list_topics(timeout=30).topics)
    refused = AdminClient(client("bob")).create_topics([NewTopic("new")])["new"]
    seen["bob creates"] = error_of(lambda: refused.result(30))
    seen["a wrong password"] = error_of(lambda: AdminClient(client("alice", "wrong")).list_topics(timeout=5)) != ""
    assert throttled == []
    limit_alice(target, files)
    for _ in range(3):
        produce("alice", "orders", 50_000)
    seen["alice is throttled"] = max((event.throttle_time for event in throttled), default=0) > 1
    return seen


@pytest.mark.needs("java", "mvn")
def test_both_start_and_serve_alike(tmp_path: Path) -> None:
    files = certificates(tmp_path, "127.0.0.1", "admin")
    seen = []
    for kind in (Klamm, Kafka):
        target = kind(files)
        with target:
            seen.append(scenario(target, files))
    assert seen[0] == seen[1]
