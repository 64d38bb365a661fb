"""`--host` and `--port`, and listeners that are derived from the advertised ones."""

from __future__ import annotations

import pytest

from klamm.server.config.broker_config import BrokerConfig
from klamm.server.config.sources.client_listener import advertised_host
from klamm.system.properties import parse_properties

COMBINED = (
    "process.roles=broker,controller\nnode.id=1\ncontroller.listener.names=CONTROLLER\n"
    "controller.quorum.bootstrap.servers=localhost:9093\n"
)


def load(properties: str = "", host: str | None = None, port: int | None = None, **environ: str) -> BrokerConfig:
    return BrokerConfig.load(properties=parse_properties(properties), environ=environ, host=host, port=port)


@pytest.mark.parametrize(
    ("properties", "host", "port", "listening", "advertised"),
    [
        ("", None, 1234, "PLAINTEXT://127.0.0.1:1234", "PLAINTEXT://127.0.0.1:1234"),
        ("", "0.0.0.0", None, "PLAINTEXT://0.0.0.0:9092", "PLAINTEXT://:9092"),
        ("", "::", 0, "PLAINTEXT://[::]:0", "PLAINTEXT://:0"),
        ("", "[::1]", 5, "PLAINTEXT://[::1]:5", "PLAINTEXT://[::1]:5"),
        # An advertised address changes if it was that of the listener ...
        ("listeners=PLAINTEXT://:1\nadvertised.listeners=PLAINTEXT://localhost:1", None, 7,
         "PLAINTEXT://:7", "PLAINTEXT://localhost:7"),
        ("listeners=PLAINTEXT://:1\nadvertised.listeners=PLAINTEXT://localhost:1", "192.0.2.7", 7,
         "PLAINTEXT://192.0.2.7:7", "PLAINTEXT://192.0.2.7:7"),
        # ... and does not if it is that of a proxy or port mapping.
        ("listeners=PLAINTEXT://:1\nadvertised.listeners=PLAINTEXT://kafka.example:29092", None, 7,
         "PLAINTEXT://:7", "PLAINTEXT://kafka.example:29092"),
        ("listeners=PLAINTEXT://a:1\nadvertised.listeners=PLAINTEXT://a:1", "0.0.0.0", None,
         "PLAINTEXT://0.0.0.0:1", "PLAINTEXT://a:1"),
    ],
)  # fmt: skip
def test_the_first_client_listener_gets_the_address(
    properties: str, host: str | None, port: int | None, listening: str, advertised: str
) -> None:
    listeners = load(properties, host, port).listeners
    assert str(listeners.broker[0]) == listening
    assert str(listeners.advertised_broker[0]) == advertised


def test_the_controller_listener_does_not_change() -> None:
    text = COMBINED + "listeners=CONTROLLER://localhost:9093, PLAINTEXT://localhost:9092"
    listeners = load(text, port=1234).listeners
    assert [str(endpoint) for endpoint in listeners.controller] == ["CONTROLLER://localhost:9093"]
    assert [str(endpoint) for endpoint in listeners.broker] == ["PLAINTEXT://localhost:1234"]


def test_the_environment_has_precedence_over_the_file() -> None:
    listeners = load("listeners=PLAINTEXT://file:1", port=7, KAFKA_LISTENERS="PLAINTEXT://environment:2").listeners
    assert str(listeners.broker[0]) == "PLAINTEXT://environment:7"


def test_listeners_follow_from_advertised_listeners_as_in_the_images() -> None:
    protocols = "PLAINTEXT:PLAINTEXT,HOST:PLAINTEXT"
    advertised = "PLAINTEXT://kafka:29092,HOST://localhost:9092"
    config = load(
        KAFKA_ADVERTISED_LISTENERS=advertised, KAFKA_LISTENER_SECURITY_PROTOCOL_MAP=protocols, KLAMM_IN_CONTAINER="1"
    )
    assert [str(endpoint) for endpoint in config.listeners.broker] == [
        "PLAINTEXT://0.0.0.0:29092",
        "HOST://0.0.0.0:9092",
    ]
    assert [str(endpoint) for endpoint in config.listeners.advertised_broker] == advertised.split(",")


@pytest.mark.parametrize(
    ("host", "port", "listening", "advertised"),
    [
        ("0.0.0.0", 9092, "PLAINTEXT://0.0.0.0:9092", "PLAINTEXT://localhost:29092"),  # a port mapping
        ("0.0.0.0", 0, "PLAINTEXT://0.0.0.0:0", "PLAINTEXT://localhost:0"),
        (None, 9092, "PLAINTEXT://localhost:9092", "PLAINTEXT://localhost:9092"),
    ],
)
def test_the_address_with_only_advertised_listeners(
    host: str | None, port: int, listening: str, advertised: str
) -> None:
    listeners = load(host=host, port=port, KAFKA_ADVERTISED_LISTENERS="PLAINTEXT://localhost:29092").listeners
    assert str(listeners.broker[0]) == listening
    assert str(listeners.advertised_broker[0]) == advertised


@pytest.mark.parametrize(
    ("advertised", "more", "bound"),
    [("localhost", {}, "localhost"), ("kafka", {}, "0.0.0.0"), ("localhost", {"KLAMM_IN_CONTAINER": "1"}, "0.0.0.0")],
)
def test_a_loopback_name_binds_loopback_outside_a_container(advertised: str, more: dict[str, str], bound: str) -> None:
    listeners = load(KAFKA_ADVERTISED_LISTENERS=f"PLAINTEXT://{advertised}:29092", **more).listeners
    assert str(listeners.broker[0]) == f"PLAINTEXT://{bound}:29092"


def test_a_file_is_read_as_kafka_reads_it() -> None:
    """A port mapping: 29092 is advertised for the default listener."""
    listeners = load("advertised.listeners=PLAINTEXT://localhost:29092").listeners
    assert listeners.broker[0].port == 9092
    assert listeners.advertised_broker[0].port == 29092


def test_directories_are_absolute(tmp_path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.chdir(tmp_path)
    config = load("log.dirs=a, b/c\nmetadata.log.dir=m\ncordoned.log.dirs=a")
    assert config.log_dirs == (f"{tmp_path}/a", f"{tmp_path}/b/c")
    assert config.metadata_log_dir == f"{tmp_path}/m"
    assert config.strings("cordoned.log.dirs") == (f"{tmp_path}/a",)
    assert load("cordoned.log.dirs=*").strings("cordoned.log.dirs") == ("*",)


@pytest.mark.parametrize(
    ("advertised", "bound", "host"),
    [("a", "b", "a"), ("", "b", "b"), ("", "0.0.0.0", "localhost"), ("", "::", "localhost"), ("", "", "localhost")],
)
def test_the_advertised_host_is_reachable(advertised: str, bound: str, host: str) -> None:
    assert advertised_host(advertised, bound) == host


@pytest.mark.parametrize(
    ("variables", "advertised"),
    [
        ({"HOST_NAME": "kafka", "PORT": "29092"}, "PLAINTEXT://kafka:29092"),
        ({"HOST_NAME": "kafka"}, "PLAINTEXT://kafka:9092"),
        ({"PORT": "29092"}, "PLAINTEXT://127.0.0.1:29092"),
        ({"HOST_NAME": "kafka", "LISTENERS": "PLAINTEXT://other:9092"}, "PLAINTEXT://other:9092"),
    ],
)
def test_the_advertised_address_of_wurstmeisters_image(variables: dict[str, str], advertised: str) -> None:
    config = BrokerConfig.load(environ={f"KAFKA_ADVERTISED_{name}": text for name, text in variables.items()})
    assert (config.strings("advertised.listeners"), bool(config.warnings)) == ((advertised,), "LISTENERS" in variables)


@pytest.mark.parametrize(
    "variables",
    [
        {"KAFKA_ADVERTISED_HOST_NAME": "0.0.0.0"},
        {"KAFKA_ADVERTISED_PORT": "${PORT}"},
        {"KAFKA_ADVERTISED_PORT": "70000"},
        {"KAFKA_ADVERTISED_PORT": "0"},
        {"KAFKA_ADVERTISED_HOST_NAME": "kafka:9092"},
        {"KAFKA_ADVERTISED_HOST_NAME": "kafka", "KAFKA_LISTENERS": "PLAINTEXT://:1,SASL_PLAINTEXT://:2"},
    ],
)
def test_wurstmeisters_variables_only_cause_a_warning_if_they_do_not_fit(variables: dict[str, str]) -> None:
    config = BrokerConfig.load(environ=variables)
    assert (config.is_set("advertised.listeners"), "has no effect" in config.warnings[0]) == (False, True)
