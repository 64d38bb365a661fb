"""Tests that klamm and Kafka treat valid and invalid credentials alike, for each security mode and clients in five
languages.
"""

from __future__ import annotations

import asyncio
import json
import subprocess
import sys
import threading
import time
from collections.abc import Callable, Iterator, Sequence
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager
from pathlib import Path

import pytest
from confluent_kafka import Producer

from compat.clients.drive.build import go_program, node_package
from compat.clients.java.jvm import compiled
from compat.features.security.secured import Secured, secured
from compat.harness import kafka_jars
from klamm.presets.users import start_issuer
from tests.sampling import each_value_once

HERE = Path(__file__).resolve().parent
JARS = "kafka-4.4.0"
TIMEOUT_S = 90
KINDS = ("plain", "oauth", "mtls", "tls,scram")
SERVERS = ("klamm", pytest.param("kafka", marks=pytest.mark.not_in_ci("starts real Kafka")))


def java(login: Path, topic: str, token_url: str) -> list[str]:
    classpath = kafka_jars.classpath(JARS, compiled("Secured", JARS, HERE / "src"))
    return [
        kafka_jars.program("java"),
        "-XX:TieredStopAtLevel=1",
        "-XX:+UseSerialGC",
        f"-Dorg.apache.kafka.sasl.oauthbearer.allowed.urls={token_url}",
        "-cp",
        classpath,
        "Secured",
        str(login.with_suffix(".properties")),
        topic,
    ]


def python(library: str) -> Callable[[Path, str, str], list[str]]:
    return lambda login, *_: [sys.executable, str(HERE / "client.py"), library, str(login)]


CLIENTS: dict[str, Callable[[Path, str, str], list[str]]] = {
    "confluent-kafka": python("confluent"),
    "kafka-python": python("kafka-python"),
    "aiokafka": python("aiokafka"),
    "klamm's tools": python("klamm"),
    "Java": java,
    "franz-go": lambda login, *_: [str(go_program(HERE)), str(login)],
    "kafkajs": lambda login, *_: [kafka_jars.program("node"), str(node_package(HERE) / "main.js"), str(login)],
}
CLIENT_GROUPS = {
    "other": ("Java", "franz-go", "kafkajs", "klamm's tools"),
    "python": ("Java", "confluent-kafka", "kafka-python", "aiokafka", "klamm's tools"),
}
"""The clients that share a broker. Java and klamm's tools are in both groups, so every run tests all their logins."""


@contextmanager
def issuer(folder: Path) -> Iterator[str]:
    """The address of an issuer of tokens for the users of the brokers."""
    loop = asyncio.new_event_loop()
    thread = threading.Thread(target=loop.run_forever)
    thread.start()
    running = asyncio.run_coroutine_threadsafe(start_issuer(folder), loop).result(20)
    try:
        yield running.url
    finally:
        asyncio.run_coroutine_threadsafe(running.close(), loop).result(20)
        loop.call_soon_threadsafe(loop.stop)
        thread.join()
        loop.close()


def outcome(broker: Secured, name: str, topic: str, password: str) -> str:
    login = broker.login(topic, password=password)
    command = CLIENTS[name](login, topic, broker.preset.token_url)
    done = subprocess.run(command, stdin=subprocess.DEVNULL, capture_output=True, text=True, timeout=TIMEOUT_S)
    return done.stdout.strip().rpartition("\n")[2] or done.stderr[-1000:]


def outcomes(broker: Secured, names: Sequence[str]) -> dict[tuple[str, bool], str]:
    """What each client says with the right credentials, and without them."""
    cases = [(name, is_right) for name in names for is_right in (True, False)]
    with ThreadPoolExecutor(6) as pool:  # refused clients wait most of the time
        found = pool.map(
            lambda case: outcome(broker, case[1][0], f"t{case[0]}", "admin-secret" if case[1][1] else "wrong"),
            enumerate(cases),
        )
        return dict(zip(cases, found, strict=True))


@pytest.mark.needs("java", "mvn", "node", "npm", "go")
@pytest.mark.timeout(900)
@pytest.mark.parametrize(("kinds", "group"), each_value_once(KINDS, list(CLIENT_GROUPS)))
@pytest.mark.parametrize("server", SERVERS)
def test_clients_get_in_with_the_right_credentials_alone(server: str, kinds: str, group: str, tmp_path: Path) -> None:
    names = CLIENT_GROUPS[group]
    expected = {(name, is_right): "ok" if is_right else "refused" for name in names for is_right in (True, False)}
    with (
        issuer(tmp_path / "secure") as url,
        secured(server, kinds, tmp_path, url if "oauth" in kinds else "") as broker,
    ):
        assert outcomes(broker, names) == expected


@pytest.mark.parametrize("server", SERVERS)
@pytest.mark.needs("java", "mvn")
def test_clients_renew_their_sessions(server: str, tmp_path: Path) -> None:
    """They authenticate again on the same connection (KIP-368), and a producer sees no error."""
    with secured(server, "scram", tmp_path, more={"connections.max.reauth.ms": "2000"}) as broker:
        settings = json.loads(broker.login("t0").read_text())["librdkafka"]
        errors: list[object] = []
        producer = Producer({**settings, "log_level": 0, "error_cb": errors.append})
        end = time.monotonic() + 5
        while time.monotonic() < end:
            producer.produce("t0", b"value", on_delivery=lambda error, _: errors.append(error))
            assert producer.flush(10) == 0
        assert set(errors) == {None}
