"""Tests that klamm and Kafka accept and reject the same keystore and truststore changes, and keep them across a
restart.
"""

from __future__ import annotations

from pathlib import Path

import pytest

from compat.features.security.credentials import REFUSED, Client, Credentials
from compat.features.security.restricted import alter
from compat.harness.ports import free_port
from compat.harness.targets import KafkaTarget, KlammTarget
from compat.harness.waiting import wait_until
from klamm.client.wire_client import WireClient
from klamm.kproto.errors import INVALID_REQUEST


@pytest.mark.parametrize(
    "name",
    ["klamm", pytest.param("kafka", marks=[pytest.mark.soak("starts real Kafka"), pytest.mark.needs("java", "mvn")])],
)
def test_changed_stores(name: str, tmp_path: Path) -> None:
    credentials, port, outer, inner = Credentials(tmp_path), free_port(), free_port(), free_port()
    target = (KlammTarget if name == "klamm" else KafkaTarget)(directory=tmp_path / name)
    controller, target.port = f"127.0.0.1:{free_port()}", port
    (target.overrides if isinstance(target, KlammTarget) else target.properties).update({
        "listeners": f"PLAINTEXT://127.0.0.1:{port},OUTER://127.0.0.1:{outer},INNER://127.0.0.1:{inner},"
        f"CONTROLLER://{controller}",
        "listener.security.protocol.map": "PLAINTEXT:PLAINTEXT,OUTER:SSL,INNER:SSL,CONTROLLER:PLAINTEXT",
        "controller.quorum.bootstrap.servers": controller,
        "inter.broker.listener.name": "INNER",
        "delegation.token.secret.key": "key",
        "ssl.client.auth": "required",
        "ssl.keystore.type": "PEM",
        "ssl.keystore.location": str(tmp_path / "broker.pem"),
        "ssl.truststore.type": "PEM",
        "ssl.truststore.location": str(tmp_path / "ca.crt"),
    })  # fmt: skip
    renewed = credentials.certificate("renewed", "CN=broker", "other-ca")
    changes = [
        ("outer.ssl.truststore.location", tmp_path / "missing.crt", INVALID_REQUEST),
        ("outer.ssl.keystore.location", tmp_path / "app.pem", INVALID_REQUEST),
        ("outer.ssl.keystore.location", credentials.certificate("moved", "CN=broker", host="::1"), INVALID_REQUEST),
        ("outer.ssl.truststore.certificates", (tmp_path / "ca.crt").read_text(), INVALID_REQUEST),
        ("inner.ssl.keystore.location", renewed, INVALID_REQUEST),
        ("inner.ssl.truststore.location", tmp_path / "other-ca.crt", INVALID_REQUEST),
        ("inner.ssl.truststore.location", tmp_path / "all.crt", 0),
        ("outer.ssl.keystore.location", renewed, 0),
        ("outer.ssl.truststore.location", tmp_path / "other-ca.crt", 0),
    ]
    clients = Client(), Client("stranger.pem", {"ssl.truststore.location": "@DIR@/other-ca.crt"})

    def names() -> list[str]:
        return [credentials.name_of(client, outer, "SSL") for client in clients]

    with target:
        assert names() == ["CN=app,O=Good", REFUSED]
        with WireClient(target.bootstrap) as wire:
            codes = [alter(wire, {f"listener.name.{key}": str(value)})[0] for key, value, _ in changes]
        assert codes == [code for _, _, code in changes]
        wait_until(lambda: names() == [REFUSED, "CN=stranger,O=Good"], names)
        target.restart()
        assert names() == [REFUSED, "CN=stranger,O=Good"]
