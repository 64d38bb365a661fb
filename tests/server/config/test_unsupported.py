"""Security settings that klamm cannot honor are rejected with an error that names them."""

from __future__ import annotations

import pytest

from klamm.server.config.broker_config import BrokerConfig
from klamm.server.config.unsupported import UnsupportedSettingError
from klamm.system.properties import parse_properties

NODE = "process.roles=broker\nnode.id=1\ncontroller.listener.names=C\ncontroller.quorum.bootstrap.servers=h:1\n"


def load(properties: str) -> BrokerConfig:
    return BrokerConfig.load(properties=parse_properties(properties))


@pytest.mark.parametrize(
    ("properties", "name", "reason"),
    [
        ("authorizer.class.name=org.example.A", "authorizer.class.name", "the only available authorizer"),
        ("create.topic.policy.class.name=org.example.P", "create.topic.policy.class.name", "unchecked"),
        ("alter.config.policy.class.name=org.example.P", "alter.config.policy.class.name", "unchecked"),
        ("listeners=SASL_SSL://:1\nprincipal.builder.class=org.example.P", "principal.builder.class", "other names"),
        (
            "listeners=A://:1\nlistener.security.protocol.map=A:SSL\nssl.engine.factory.class=org.example.F",
            "ssl.engine.factory.class",
            "TLS",
        ),
        ("config.providers=file\nsuper.users=${file:/secrets:users}", "super.users", "config.providers"),
    ],
)
def test_refused_by_name(properties: str, name: str, reason: str) -> None:
    with pytest.raises(UnsupportedSettingError, match=reason) as caught:
        load(properties)
    assert caught.value.name == name
    assert str(caught.value).startswith(f"{name}: ")
    assert "server.properties line" in str(caught.value)


@pytest.mark.parametrize(
    "properties",
    [
        "ssl.keystore.location=/k.jks\nssl.client.auth=required\nsasl.enabled.mechanisms=PLAIN",
        "listeners=PLAINTEXT://:1\nlistener.security.protocol.map=PLAINTEXT:PLAINTEXT,SSL:SSL,SASL_SSL:SASL_SSL",
        "listeners=SSL://:1\nlistener.security.protocol.map=SSL:PLAINTEXT\ninter.broker.listener.name=SSL",
        "authorizer.class.name=",
        "principal.builder.class=org.apache.kafka.common.security.authenticator.DefaultKafkaPrincipalBuilder",
        "principal.builder.class=org.example.P\nssl.engine.factory.class=org.example.F",
        "authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer",
        "authorizer.class.name=org.example.A\nallow.everyone.if.no.acl.found=true",
        "authorizer.class.name=kafka.security.authorizer.AclAuthorizer",
        "authorizer.class.name=kafka.security.auth.SimpleAclAuthorizer",
        "config.providers=file",
    ],
)
def test_settings_without_protection_in_kafka_are_accepted(properties: str) -> None:
    assert load(properties).roles == {"broker", "controller"}


def test_protection_is_refused_in_every_layer() -> None:
    with pytest.raises(UnsupportedSettingError, match="KAFKA_AUTHORIZER_CLASS_NAME"):
        BrokerConfig.load(environ={"KAFKA_AUTHORIZER_CLASS_NAME": "org.example.Authorizer"})
    with pytest.raises(UnsupportedSettingError, match="command line"):
        BrokerConfig.load(overrides={"create.topic.policy.class.name": "org.example.Policy"})


def test_the_error_does_not_show_secrets() -> None:
    with pytest.raises(UnsupportedSettingError) as caught:
        load("config.providers=file\nssl.key.password=hunter2${file:/secrets:tail}")
    assert "${file:/secrets:tail}" in str(caught.value)
    assert "hunter2" not in str(caught.value)


def test_changes_are_refused_like_static_settings() -> None:
    with pytest.raises(UnsupportedSettingError, match="unchecked"):
        BrokerConfig.load().changed(dynamic_broker={"create.topic.policy.class.name": "org.example.Policy"})
