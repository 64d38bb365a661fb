"""Names of settings in the environment, as the Kafka images read them."""

from __future__ import annotations

import pytest

from klamm.server.config.broker_config import BrokerConfig
from klamm.server.config.sources.environment import (
    Variable,
    cluster_id_from,
    log_level_from,
    setting_name,
    settings_from,
)
from klamm.server.config.values import ConfigError
from klamm.system.properties import Property


@pytest.mark.parametrize(
    ("variable", "name"),
    [
        ("KAFKA_NUM_PARTITIONS", "num.partitions"),
        ("KAFKA_LISTENER_NAME_SASL__SSL_PLAIN_SASL_JAAS_CONFIG", "listener.name.sasl_ssl.plain.sasl.jaas.config"),
        ("KAFKA_LISTENER_NAME_X_SCRAM___SHA___256_SASL_JAAS_CONFIG", "listener.name.x.scram-sha-256.sasl.jaas.config"),
        ("KAFKA_CFG_LISTENER_NAME_SASL_SSL_SSL_CLIENT_AUTH", "listener.name.sasl_ssl.ssl.client.auth"),
        ("KAFKA_CFG_LISTENER_NAME_SASL_SSL_CLIENT_AUTH", "listener.name.sasl.ssl.client.auth"),
        ("KAFKA_A____B", "a-.b"),
        ("KAFKA_KAFKA_METRICS_REPORTERS", "kafka.metrics.reporters"),
    ],
)
def test_setting_name(variable: str, name: str) -> None:
    assert setting_name(variable) == name


def test_variables_of_start_scripts_are_ignored() -> None:
    environ = {
        "PATH": "/bin",
        "KAFKA_NUM_PARTITIONS": "3",
        "KAFKA_HEAP_OPTS": "-Xmx1G",
        "KAFKA_OPTS": "-Dx",
        "KAFKA_LOG4J_LOGGERS": "kafka=INFO",
        "KAFKA_": "x",
        "CLUSTER_ID": "abc",
        "kafka_num_partitions": "7",
    }
    assert settings_from(environ) == [Variable("KAFKA_NUM_PARTITIONS", "num.partitions", "3")]


def test_bitnamis_names() -> None:
    environ = {"KAFKA_CFG_NODE_ID": "0", "KAFKA_CFG_NUM_PARTITIONS": "2", "KAFKA_NUM_PARTITIONS": "3", "KAFKA_CFG_": ""}
    found = {variable.name: variable.value for variable in settings_from(environ)}
    assert found == {"node.id": "0", "num.partitions": "3"}
    assert cluster_id_from({"KAFKA_KRAFT_CLUSTER_ID": "abc"}) == "abc"


def test_most_empty_variables_set_nothing() -> None:
    names = "NUM_PARTITIONS LISTENERS BROKER_RACK AUTHORIZER_CLASS_NAME SSL_CLIENT_AUTH SSL_KEYSTORE_LOCATION"
    assert settings_from({f"KAFKA_{name}": blank for name in names.split() for blank in ("", " ")}) == []


@pytest.mark.parametrize("prefix", ["KAFKA_", "KAFKA_CFG_", "KAFKA_LISTENER_NAME_INNER_"])
@pytest.mark.parametrize("blank", ["", " "])
def test_an_empty_variable_turns_off_the_check_of_host_names(prefix: str, blank: str) -> None:
    config = BrokerConfig.load(environ={f"{prefix}SSL_ENDPOINT_IDENTIFICATION_ALGORITHM": blank})
    assert config.get("ssl.endpoint.identification.algorithm", "INNER") == ""


def test_an_empty_variable_removes_the_super_users_of_the_file() -> None:
    config = BrokerConfig.load(properties=[Property("super.users", "User:a", 1)], environ={"KAFKA_SUPER_USERS": ""})
    assert config.static["super.users"] == ""


def test_values_are_those_of_a_properties_file() -> None:
    [variable] = settings_from({"KAFKA_SUPER_USERS": "  User:a\\u0062;C:\\\\x "})
    assert variable.value == "User:ab;C:\\x "


def test_an_invalid_escape_names_the_variable() -> None:
    with pytest.raises(ConfigError, match=r"KAFKA_SSL_KEY_PASSWORD.*hexadecimal") as caught:
        settings_from({"KAFKA_SSL_KEY_PASSWORD": "secret\\user"})
    assert "secret" not in str(caught.value)


def test_cluster_id() -> None:
    assert cluster_id_from({"CLUSTER_ID": "abc"}) == "abc"
    assert cluster_id_from({"CLUSTER_ID": ""}) is None
    assert cluster_id_from({}) is None


def test_a_list_of_listeners_may_end_with_a_comma() -> None:
    [variable] = settings_from({"KAFKA_ADVERTISED_LISTENERS": "PLAINTEXT://localhost:1,BROKER://b:2, "})
    assert variable.value == "PLAINTEXT://localhost:1,BROKER://b:2"


def test_log_level() -> None:
    assert log_level_from({}) is None
    assert log_level_from({"KAFKA_LOG4J_ROOT_LOGLEVEL": "warn"}) == "warning"
    with pytest.raises(ConfigError, match=r"KAFKA_LOG4J_ROOT_LOGLEVEL.*loud.*WARN"):
        log_level_from({"KAFKA_LOG4J_ROOT_LOGLEVEL": "loud"})
