"""Tests compose files that configure TLS and SASL as for other Kafka images.

One client is accepted and one is rejected.
"""

from __future__ import annotations

import subprocess
from pathlib import Path
from typing import Any

import pytest
from confluent_kafka import KafkaError, Producer

from compat.features.image.engine import Engine
from compat.features.image.test_compose import running, send_and_read
from compat.harness import kafka_jars
from compat.harness.waiting import wait_until
from klamm.presets.certificates import CertificateFiles, certificates

pytestmark = [pytest.mark.not_in_ci("needs a container engine"), pytest.mark.needs("java")]


def write_stores(files: CertificateFiles, key_store: Path, trust_store: Path, passwords: dict[str, str]) -> None:
    """In JKS, by Java's keytool. `passwords`: of the key, the keystore and the truststore."""
    from cryptography import x509
    from cryptography.hazmat.primitives.serialization import BestAvailableEncryption, load_pem_private_key, pkcs12

    pem, source = files.server.read_bytes(), files.server.with_suffix(".p12")
    key: Any = load_pem_private_key(pem, None)
    certificate, encryption = x509.load_pem_x509_certificate(pem), BestAvailableEncryption(b"source")
    source.write_bytes(pkcs12.serialize_key_and_certificates(b"broker", key, certificate, None, encryption))
    key_store.parent.mkdir()
    keytool = Path(kafka_jars.program("java")).resolve().with_name("keytool")
    for arguments in (
        f"-importkeystore -srckeystore {source} -srcstorepass source -srcalias broker -destkeystore {key_store} "
        f"-deststoretype JKS -deststorepass {passwords['keystore']} -destkeypass {passwords['key']}",
        f"-importcert -file {files.authority} -keystore {trust_store} "
        f"-storetype JKS -storepass {passwords['truststore']}",
    ):
        subprocess.run([keytool, *arguments.split(), "-noprompt"], capture_output=True, check=True, timeout=60)


def refusal(servers: list[str], settings: dict[str, str]) -> KafkaError:
    """The first error of TLS or SASL that librdkafka reports."""
    errors: list[KafkaError] = []
    producer = Producer({"bootstrap.servers": servers[0], "error_cb": errors.append, "log_level": 0, **settings})
    producer.produce("orders", b"refused")

    def found() -> list[KafkaError]:
        producer.poll(0.05)
        return [error for error in errors if error.code() == KafkaError._AUTHENTICATION or "alert" in error.str()]

    wait_until(found, lambda: f"the client is refused; its errors: {errors}")
    assert len(producer) == 1
    producer.purge()
    return found()[0]


def test_tls_as_in_apaches_image(engine: Engine, service: dict[str, str], tmp_path: Path) -> None:
    files, secrets = certificates(tmp_path / "made", "localhost", "alice"), tmp_path / "secrets"
    passwords = {name: f"{name}-secret" for name in ("key", "keystore", "truststore")}
    write_stores(files, secrets / "keystore.jks", secrets / "truststore.jks", passwords)
    for name, password in passwords.items():
        (secrets / f"{name}-password").write_text(f"{password}\n")
    own = {"ssl_certfile": str(files.client), "ssl_keyfile": str(files.client_key)}
    with running("tls.yaml", engine, service, tmp_path, "--wait") as servers:
        send_and_read(servers, "orders", security_protocol="SSL", ssl_cafile=str(files.authority), **own)
        error = refusal(servers, {"security.protocol": "SSL", "ssl.ca.location": str(files.authority)})
        assert "certificate" in error.str()


def test_sasl_as_in_bitnamis_image(engine: Engine, service: dict[str, str], tmp_path: Path) -> None:
    files, certs = certificates(tmp_path / "made", "localhost", "alice"), tmp_path / "certs"
    passwords = dict.fromkeys(("key", "keystore", "truststore"), "store-secret")
    write_stores(files, certs / "kafka.keystore.jks", certs / "kafka.truststore.jks", passwords)
    right = {"sasl_plain_username": "bob", "sasl_plain_password": "bob-secret", "ssl_cafile": str(files.authority)}
    with running("bitnami-sasl.yaml", engine, service, tmp_path, "--wait") as servers:
        for mechanism in ("PLAIN", "SCRAM-SHA-512"):
            send_and_read(servers, mechanism, security_protocol="SASL_SSL", sasl_mechanism=mechanism, **right)
            for user, password in (("bob", "alice-secret"), ("user", "bitnami"), ("controller", "controller-secret")):
                wrong = {"sasl.mechanism": mechanism, "sasl.username": user, "sasl.password": password}
                error = refusal(
                    servers, {"security.protocol": "SASL_SSL", "ssl.ca.location": right["ssl_cafile"], **wrong}
                )
                assert error.code() == KafkaError._AUTHENTICATION
