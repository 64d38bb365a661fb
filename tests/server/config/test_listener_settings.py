"""The prefixed forms of TLS and SASL settings. tests/server/security/test_restrictions.py tests their effect."""

from __future__ import annotations

import pytest

from klamm.metadata.scram_arguments import parse_credential
from klamm.server.config.broker_config import BrokerConfig, parse_overrides
from klamm.server.config.unsupported import UnsupportedSettingError
from klamm.server.config.values import ConfigError
from klamm.system.properties import parse_properties

NODE = "listeners=A://:1\nlistener.security.protocol.map=A:SASL_SSL\nsasl.enabled.mechanisms=PLAIN,OAUTHBEARER\n"
VALIDATOR = "org.apache.kafka.common.security.oauthbearer.OAuthBearerValidatorCallbackHandler"


def load(text, **more):
    return BrokerConfig.load(properties=parse_properties(NODE + text), **more)


def test_precedence():
    lines = [
        f"{prefix}sasl.oauthbearer.expected.issuer={prefix}x"
        for prefix in ("listener.name.a.oauthbearer.", "listener.name.a.", "")
    ]
    found = [load("\n".join(lines[start:])) for start in range(4)]
    assert [config.warnings for config in found] == [()] * 4
    assert [config.of_listener("A").of("OAUTHBEARER").get("sasl.oauthbearer.expected.issuer") for config in found] == [
        "listener.name.a.oauthbearer.x", "listener.name.a.x", "x", None,
    ]  # fmt: skip


@pytest.mark.parametrize(
    ("line", "hint"),
    [
        ("ssl.client.auth=required", "set listener.name.a.ssl.client.auth"),
        ("listener.name.A.ssl.client.auth=required", "reads only listener.name.a.ssl.client.auth"),
        ("listener.name.b.ssl.cipher.suites=x", "reads only listener.name.a.ssl.cipher.suites, ssl.cipher.suites"),
        ("listener.name.a.plain.ssl.cipher.suites=x", "reads only"),
        ("listener.name.a.PLAIN.connections.max.reauth.ms=5", "listener.name.a.plain.connections.max.reauth.ms"),
        ("listener.name.a.plain.sasl.oauthbearer.expected.issuer=x", "listener.name.a.oauthbearer."),
        ("listener.name.a.sasl.jaas.config=x", "listener.name.a.plain.sasl.jaas.config"),
        ("sasl.jaas.config=x", "listener.name.a.plain.sasl.jaas.config"),
        ("listener.name.a.delegation.token.expiry.time.ms=5", "reads only delegation.token.expiry.time.ms"),
        ("listener.name.a.sasl.mechanism.inter.broker.protocol=PLAIN", "reads only sasl.mechanism"),
        ("listener.name.a.super.users=User:a", "no effect"),
        (f"sasl.server.callback.handler.class={VALIDATOR}", "Kafka ignores it and accepts unsecured tokens"),
    ],
)
def test_a_form_that_kafka_ignores_has_a_warning(line, hint):
    (warning,) = load(line).warnings
    assert warning.startswith(line.partition("=")[0])
    assert hint in warning


def test_restrictions_of_the_jvm_have_a_warning():
    (warning,) = load("", environ={"KAFKA_OPTS": "-Xmx1g -Dcom.sun.net.ssl.checkRevocation=true -Da=b"}).warnings
    assert warning.startswith("com.sun.net.ssl.checkRevocation (KAFKA_OPTS): no effect")


@pytest.mark.parametrize(
    "name",
    [
        "listener.name.a.plain.sasl.server.callback.handler.class",
        "listener.name.a.oauthbearer.sasl.server.callback.handler.class",
        "listener.name.a.principal.builder.class",
        "listener.name.a.ssl.engine.factory.class",
        "listener.name.a.ssl.trustmanager.algorithm",
        "listener.name.a.oauthbearer.sasl.oauthbearer.jwt.validator.class",
        "sasl.oauthbearer.jwt.validator.class",
    ],
)
def test_a_class_that_checks_clients_is_refused(name):
    with pytest.raises(UnsupportedSettingError) as caught:
        load(f"listener.name.a.oauthbearer.sasl.server.callback.handler.class={VALIDATOR}\n{name}=com.example.Own")
    assert caught.value.name == name


def test_values_with_both_prefixes_are_checked():
    with pytest.raises(ConfigError, match=r"listener\.name\.a\.oauthbearer\.sasl\.oauthbearer\.clock\.skew\.seconds"):
        load("listener.name.a.oauthbearer.sasl.oauthbearer.clock.skew.seconds=soon")


@pytest.mark.parametrize(
    "text",
    [
        "ssl.keystore.key=-----BEGIN PRIVATE KEY-----\nhunter2hunter2\n-----END PRIVATE KEY-----",
        "ssl.key.password=first\nhunter2",
        "ssl.key.password=a\\uhunter2",
    ],
)
def test_a_secret_with_wrong_syntax_is_not_shown(text):
    with pytest.raises(ValueError, match=r"line [45]") as caught:
        load(text)
    assert "hunt" not in str(caught.value)


def test_a_secret_in_a_wrong_argument_is_not_shown():
    for argument in ("ssl.key.password:hunter2", "ssl.key.password hunter2=x"):
        with pytest.raises(ConfigError, match=r"ssl\.key\.password.*key=value") as caught:
            parse_overrides([argument])
        assert "hunter2" not in str(caught.value)
    with pytest.raises(ValueError, match="unknown parts") as refused:
        parse_credential("SCRAM-SHA-256=[name=a,password=x,hunter2=y]", lambda: b"salt")
    assert "hunter2" not in str(refused.value)
