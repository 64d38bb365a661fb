"""Listeners: parsing, and Kafka's checks."""

from __future__ import annotations

import pytest

from klamm.server.config.broker_config import BrokerConfig
from klamm.server.config.definitions import parse
from klamm.server.config.listeners import Endpoint, Listeners
from klamm.server.config.setting import Origin, Setting
from klamm.server.config.values import ConfigError
from klamm.system.properties import parse_properties

COMBINED = "process.roles=broker,controller\nnode.id=1\ncontroller.quorum.bootstrap.servers=h:1\n"
CONTROLLER = (
    "process.roles=controller\nnode.id=1\ncontroller.quorum.bootstrap.servers=h:1\ncontroller.listener.names=C\n"
)
BROKER = "process.roles=broker\nnode.id=1\ncontroller.quorum.bootstrap.servers=h:1\n"


def resolve(properties: str) -> Listeners:
    # `load` refuses protocols that klamm does not support; the checks apply to them as well.
    given = {name: (text, parse("broker", name, text)) for name, text, _ in parse_properties(properties)}
    settings = {name: Setting(name, text, value, Origin("", "")) for name, (text, value) in given.items()}
    return BrokerConfig(settings).listeners


def test_a_combined_node() -> None:
    listeners = resolve(
        COMBINED + "controller.listener.names=CONTROLLER\n"
        "listeners=PLAINTEXT://0.0.0.0:9092,controller://[::1]:9093,ssl://h:9094\n"
        "advertised.listeners=PLAINTEXT://kafka:29092,SSL://kafka:29094\n"
        "listener.security.protocol.map=controller:plaintext, PLAINTEXT:PLAINTEXT,SSL:SSL\n"
    )
    assert listeners.broker == (
        Endpoint("PLAINTEXT", "0.0.0.0", 9092, "PLAINTEXT"),
        Endpoint("SSL", "h", 9094, "SSL"),
    )
    assert listeners.controller == (Endpoint("CONTROLLER", "::1", 9093, "PLAINTEXT"),)
    assert [str(endpoint) for endpoint in listeners.advertised_broker] == [
        "PLAINTEXT://kafka:29092",
        "SSL://kafka:29094",
    ]
    assert str(listeners.advertised_controller[0]) == "CONTROLLER://[::1]:9093"
    assert (listeners.inter_broker, listeners.inter_broker_security_protocol) == ("PLAINTEXT", "PLAINTEXT")


@pytest.mark.parametrize("end", [",", " , ", ",,\t"])
@pytest.mark.parametrize("entries", ["PLAINTEXT : PLAINTEXT", "PLAINTEXT:PLAINTEXT , CONTROLLER:PLAINTEXT"])
def test_the_protocol_map_can_end_with_commas(end: str, entries: str) -> None:
    listeners = BrokerConfig.load(overrides={"listener.security.protocol.map": entries + end}).listeners
    assert listeners.security_protocols == {"PLAINTEXT": "PLAINTEXT", "CONTROLLER": "PLAINTEXT"}


def test_listeners_are_advertised_as_they_are_by_default() -> None:
    listeners = resolve(COMBINED + "controller.listener.names=C\nlisteners=PLAINTEXT://h:9092,C://h:9093")
    assert listeners.advertised_broker == listeners.broker
    assert listeners.advertised_controller == listeners.controller


@pytest.mark.parametrize("host", ["", "0.0.0.0"])
def test_voters_have_the_address_of_a_controller_on_all_interfaces(host: str) -> None:
    base = COMBINED.replace("controller.quorum.bootstrap.servers=h:1", "controller.listener.names=C")
    text = f"{base}listeners=PLAINTEXT://h:9092,C://{host}:9093\ncontroller.quorum.voters=1@me:19093"
    assert resolve(text).advertised_controller == (Endpoint("C", "me", 19093, "PLAINTEXT"),)
    text = COMBINED + f"controller.listener.names=C\nlisteners=PLAINTEXT://h:9092,C://{host}:9093"
    assert resolve(text).advertised_controller == (Endpoint("C", "", 9093, "PLAINTEXT"),)


@pytest.mark.parametrize(
    ("properties", "expected"),
    [
        ("listeners=PLAINTEXT://:9092,C://[::]:9093", {"PLAINTEXT", "C"}),
        ("listeners=PLAINTEXT://0.0.0.0:9092,C://h:9093", {"PLAINTEXT"}),
        ("listeners=PLAINTEXT://:9092,C://:9093\nadvertised.listeners=PLAINTEXT://:9092", {"C"}),
        ("listeners=PLAINTEXT://:9092,C://:9093\ncontroller.quorum.voters=1@me:9093", {"PLAINTEXT"}),
    ],
)
def test_listeners_without_an_address_for_clients(properties: str, expected: set[str]) -> None:
    base = COMBINED if "voters" not in properties else COMBINED.replace("controller.quorum.bootstrap.servers=h:1\n", "")
    listeners = resolve(f"{base}controller.listener.names=C\n{properties}")
    bound = listeners.broker + listeners.controller
    assert {endpoint.name for endpoint in bound if listeners.is_open_to_all(endpoint)} == expected


def test_a_controller_alone() -> None:
    listeners = resolve(CONTROLLER + "listeners=C://:9093\nadvertised.listeners=C://h:19093")
    assert listeners.broker == ()
    assert listeners.advertised_controller == (Endpoint("C", "h", 19093, "PLAINTEXT"),)


def test_a_broker_has_the_protocol_of_controllers() -> None:
    listeners = resolve(BROKER + "controller.listener.names=CTL\nlisteners=PLAINTEXT://:9092")
    assert listeners.controller == ()
    assert listeners.security_protocols["CTL"] == "PLAINTEXT"


def test_inter_broker_listener_by_name() -> None:
    listeners = resolve(
        BROKER + "controller.listener.names=C\nlisteners=IN://:1,OUT://:2\ninter.broker.listener.name=in\n"
        "listener.security.protocol.map=IN:PLAINTEXT,OUT:SSL,C:SSL"
    )
    assert (listeners.inter_broker, listeners.inter_broker_security_protocol) == ("IN", "PLAINTEXT")


def test_inter_broker_listener_by_protocol() -> None:
    listeners = resolve(
        BROKER + "controller.listener.names=C\nlisteners=SSL://:1\nsecurity.inter.broker.protocol=SSL\n"
        "listener.security.protocol.map=SSL:SSL,C:SSL"
    )
    assert (listeners.inter_broker, listeners.inter_broker_security_protocol) == ("SSL", "SSL")


@pytest.mark.parametrize(
    ("properties", "name"),
    [
        (COMBINED + "controller.listener.names=C\nlisteners=PLAINTEXT:9092,C://:1", "listeners"),
        (COMBINED + "controller.listener.names=C\nlisteners=://h:9092,C://:1", "listeners"),
        (COMBINED + "controller.listener.names=C\nlisteners=PLAINTEXT://h:65536,C://:1", "listeners"),
        (COMBINED + "controller.listener.names=C\nlisteners=PLAINTEXT://h h:1,C://:2", "listeners"),
        (COMBINED + "controller.listener.names=C\nlisteners=OTHER://h:1,C://:2", "listeners"),
        (COMBINED + "controller.listener.names=C\nlisteners=PLAINTEXT://:1,PLAINTEXT://:2,C://:3", "listeners"),
        (COMBINED + "controller.listener.names=C\nlisteners=PLAINTEXT://:1,C://:1", "listeners"),
        (COMBINED + "controller.listener.names=C\nlisteners=PLAINTEXT://127.0.0.1:1,C://127.0.0.2:1", "listeners"),
        (COMBINED + "controller.listener.names=C\nlisteners=PLAINTEXT://:1", "controller.listener.names"),
        (COMBINED + "controller.listener.names=C\nlisteners=C://:1", "advertised.listeners"),
        (COMBINED + "controller.listener.names=C\nlisteners=PLAINTEXT://:1,C://:2\n"
         "listener.security.protocol.map=PLAINTEXT:PLAINTEXT,C:NONSENSE", "listener.security.protocol.map"),
        (COMBINED + "controller.listener.names=C\nlisteners=PLAINTEXT://:1,C://:2\n"
         "listener.security.protocol.map=PLAINTEXT", "listener.security.protocol.map"),
        (COMBINED + "controller.listener.names=C\nlisteners=SSL://:1,C://:2", "listeners"),
        (COMBINED + "controller.listener.names=C\nlisteners=PLAINTEXT://:1,C://:2\n"
         "advertised.listeners=PLAINTEXT://0.0.0.0:1", "advertised.listeners"),
        (COMBINED + "controller.listener.names=C\nlisteners=PLAINTEXT://:1,C://:2\n"
         "advertised.listeners=PLAINTEXT://h:1,SSL://h:3", "advertised.listeners"),
        (COMBINED + "controller.listener.names=C\nlisteners=PLAINTEXT://:1,C://:2\ninter.broker.listener.name=SSL",
         "inter.broker.listener.name"),
        (COMBINED + "controller.listener.names=C\nlisteners=PLAINTEXT://:1,C://:2\ninter.broker.listener.name=X",
         "inter.broker.listener.name"),
        (COMBINED + "controller.listener.names=C\nlisteners=PLAINTEXT://:1,C://:2\n"
         "inter.broker.listener.name=PLAINTEXT\nsecurity.inter.broker.protocol=PLAINTEXT",
         "inter.broker.listener.name"),
        (CONTROLLER + "listeners=C://:1,PLAINTEXT://:2", "listeners"),
        (CONTROLLER + "listeners=PLAINTEXT://:2", "controller.listener.names"),
        (CONTROLLER + "listeners=C://:2\nlistener.security.protocol.map=C:PLAINTEXT\ninter.broker.listener.name=C",
         "controller.listener.names"),
        (BROKER + "controller.listener.names=PLAINTEXT\nlisteners=PLAINTEXT://:1", "controller.listener.names"),
        (BROKER + "controller.listener.names=C\nlisteners=PLAINTEXT://:1\n"
         "listener.security.protocol.map=PLAINTEXT:PLAINTEXT", "controller.listener.names"),
    ],
)  # fmt: skip
def test_refused(properties: str, name: str) -> None:
    with pytest.raises(ConfigError) as caught:
        resolve(properties)
    assert caught.value.name == name


@pytest.mark.parametrize("addresses", [("127.0.0.1:1", "[::1]:1"), ("127.0.0.1:0", "127.0.0.1:0")])
def test_ipv4_and_ipv6_may_share_a_port_and_zero_is_any(addresses: tuple[str, str]) -> None:
    broker, controller = addresses
    listeners = resolve(COMBINED + f"controller.listener.names=C\nlisteners=PLAINTEXT://{broker},C://{controller}")
    assert [endpoint.port for endpoint in (*listeners.broker, *listeners.controller)] == [int(broker[-1])] * 2
