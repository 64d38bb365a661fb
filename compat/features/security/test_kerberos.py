"""Java's client and Kafka's tools with a Kerberos ticket: klamm and Kafka agree."""

from __future__ import annotations

import os
import shutil
import subprocess
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest

from compat.harness import kafka_jars, providers
from compat.harness.ports import free_port
from compat.harness.targets import KafkaTarget, KlammTarget

k5test = pytest.importorskip("k5test")
pytest.importorskip("gssapi")
if shutil.which("krb5kdc", path=f"{os.environ['PATH']}:/usr/sbin") is None:
    pytest.skip("needs krb5kdc", allow_module_level=True)
MODULE = "com.sun.security.auth.module.Krb5LoginModule required useKeyTab=true storeKey=true"
SERVICE = "kafka/localhost"


@pytest.fixture(scope="module")
def realm() -> Iterator[Any]:
    found = k5test.K5Realm()
    found.addprinc(SERVICE)
    for principal in (SERVICE, found.user_princ):
        found.extract_keytab(principal, found.keytab)
    with pytest.MonkeyPatch.context() as patch:
        for name, value in found.env.items():
            patch.setenv(name, value)
        # For Kafka: the JVM does not read KRB5_CONFIG.
        patch.setenv("JAVA_TOOL_OPTIONS", f"-Djava.security.krb5.conf={found.env['KRB5_CONFIG']}")
        yield found
    found.stop()


@pytest.mark.needs("java", "mvn")
@pytest.mark.parametrize("name", ["klamm", pytest.param("kafka", marks=pytest.mark.not_in_ci("starts real Kafka"))])
def test_topics_with_a_ticket(name: str, realm: Any, tmp_path: Path) -> None:
    target = providers.make(name, {})
    assert isinstance(target, KafkaTarget | KlammTarget)
    settings = target.properties if isinstance(target, KafkaTarget) else target.overrides
    port = free_port()
    settings.update(
        {
            "listeners": f"{settings['listeners']},SASL_PLAINTEXT://localhost:{port}",
            "listener.security.protocol.map": "PLAINTEXT:PLAINTEXT,CONTROLLER:PLAINTEXT,SASL_PLAINTEXT:SASL_PLAINTEXT",
            "sasl.enabled.mechanisms": "GSSAPI",
            "sasl.kerberos.service.name": "kafka",
            "listener.name.sasl_plaintext.gssapi.sasl.jaas.config": (
                f'{MODULE} keyTab="{realm.keytab}" principal="{SERVICE}@{realm.realm}";'
            ),
        }
    )
    client = tmp_path / "client.properties"
    tool = [
        kafka_jars.program("java"),
        "-XX:TieredStopAtLevel=1",
        "-XX:+UseSerialGC",
        "-cp",
        kafka_jars.classpath("kafka-4.4.0"),
        "org.apache.kafka.tools.TopicCommand",
    ]

    def topics(principal: str, *arguments: str) -> subprocess.CompletedProcess[str]:
        client.write_text(
            "security.protocol=SASL_PLAINTEXT\nsasl.mechanism=GSSAPI\nsasl.kerberos.service.name=kafka\n"
            f'sasl.jaas.config={MODULE} keyTab="{realm.keytab}" principal="{principal}";\n'
        )
        options = ["--bootstrap-server", f"localhost:{port}", "--command-config", str(client)]
        return subprocess.run([*tool, *options, *arguments], capture_output=True, text=True, timeout=90)

    target.start()
    try:
        assert topics(realm.user_princ, "--create", "--topic", "t").returncode == 0
        assert topics(realm.user_princ, "--list").stdout.split()[-1] == "t"
        assert topics(f"nobody@{realm.realm}", "--list").returncode != 0
        target.stop()
    finally:
        target.remove()
