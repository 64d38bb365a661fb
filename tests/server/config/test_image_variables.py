"""The key store and user variables of the Apache, Confluent and Bitnami images."""

from __future__ import annotations

from pathlib import Path

import pytest

from klamm.server.config.broker_config import BrokerConfig
from klamm.server.config.sources import bitnami, image_variables
from klamm.server.config.sources.environment import with_file_contents
from klamm.server.config.values import ConfigError
from klamm.server.security.sasl.mechanisms import login_modules

APACHE = {
    "ADVERTISED_LISTENERS": "SSL://localhost:9093",
    "SSL_CLIENT_AUTH": "required",
    "SSL_KEYSTORE_FILENAME": "keys.jks",
    "SSL_KEYSTORE_CREDENTIALS": "store",
    "SSL_KEY_CREDENTIALS": "key",
    "SSL_TRUSTSTORE_FILENAME": "trust.jks",
    "SSL_TRUSTSTORE_CREDENTIALS": "trust",
}
TLS = {"CFG_LISTENERS": "SSL://:9092,SASL_SSL://:9094"}
SASL = {"CFG_LISTENERS": "SASL_PLAINTEXT://:9092"}
CLUSTER = {
    "CFG_NODE_ID": "0",
    "CFG_PROCESS_ROLES": "broker,controller",
    "CFG_CONTROLLER_QUORUM_VOTERS": "0@a:9093,1@b:9093",
    "CFG_LISTENERS": "CLIENT://:9092,CONTROLLER://:9093,INNER://:9094",
    "CFG_LISTENER_SECURITY_PROTOCOL_MAP": "CLIENT:SASL_PLAINTEXT,CONTROLLER:SASL_PLAINTEXT,INNER:SASL_PLAINTEXT",
    "CFG_CONTROLLER_LISTENER_NAMES": "CONTROLLER",
    "CFG_INTER_BROKER_LISTENER_NAME": "INNER",
    "CFG_SASL_MECHANISM_CONTROLLER_PROTOCOL": "PLAIN",
    "CFG_SASL_MECHANISM_INTER_BROKER_PROTOCOL": "SCRAM-SHA-512",
    "CLIENT_USERS": "one,two",
    "CLIENT_PASSWORDS": "first;second",
}
OWN_MODULE = 'org.apache.kafka.common.security.plain.PlainLoginModule required user_own="word";'


@pytest.fixture(autouse=True)
def folder(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Path:
    """A stand-in for /etc/kafka/secrets and for Bitnami's config directory."""
    monkeypatch.setattr(image_variables, "SECRETS", str(tmp_path))
    monkeypatch.setattr(bitnami, "CONFIG_DIR", str(tmp_path))
    monkeypatch.setattr(bitnami, "MOUNTED_DIR", str(tmp_path / "mounted"))
    write(tmp_path, "keys.jks", "trust.jks", "store", "key", "trust")
    return tmp_path


def write(folder: Path, *names: str) -> None:
    for name in names:
        (folder / name).parent.mkdir(parents=True, exist_ok=True)
        (folder / name).write_text(f"content of {name}\n")


def load(variables: dict[str, str], **more: str) -> BrokerConfig:
    environ = {f"KAFKA_{name}": value for name, value in (variables | more).items()}
    return BrokerConfig.load(environ=with_file_contents(environ))


def options(config: BrokerConfig, listener: str, mechanism: str = "PLAIN") -> dict[str, str]:
    return dict(login_modules(config, listener, mechanism)[0].options)


def test_stores_and_passwords_from_files(folder: Path) -> None:
    config = load(APACHE)
    assert {name: text for name, text in config.static.items() if name.startswith("ssl.")} == {
        "ssl.client.auth": "required",
        "ssl.keystore.location": f"{folder}/keys.jks",
        "ssl.keystore.password": "content of store",
        "ssl.key.password": "content of key",
        "ssl.truststore.location": f"{folder}/trust.jks",
        "ssl.truststore.password": "content of trust",
    }
    assert not [warning for warning in config.warnings if "KAFKA_SSL" in warning]


@pytest.mark.parametrize("encoding", ["utf-8", "utf-8-sig", "utf-16", "latin-1"])
@pytest.mark.parametrize("end", ["", "\n", "\r\n", "\r\n\r\n"])
def test_password_files_as_people_save_them(folder: Path, encoding: str, end: str) -> None:
    (folder / "key").write_bytes(f"pä\\ss{end}".encode(encoding))
    assert load(APACHE).get("ssl.key.password") == "pä\\ss"
    assert options(load(SASL, CLIENT_PASSWORDS_FILE=f"{folder}/key"), "SASL_PLAINTEXT") == {"user_user": "pä\\ss"}


@pytest.mark.parametrize("variable", [name for name in APACHE if name.endswith(("FILENAME", "CREDENTIALS"))])
def test_a_missing_file_is_refused(folder: Path, variable: str) -> None:
    with pytest.raises(ConfigError, match=f"KAFKA_{variable}: .*{folder}") as caught:
        load(APACHE, **{variable: "hunter2"})
    assert ("hunter2" in str(caught.value)) == variable.endswith("FILENAME")


def test_the_variable_replaces_a_setting_only_where_the_images_read_it(folder: Path) -> None:
    own = {"SSL_KEYSTORE_LOCATION": "/own.jks", "SSL_TRUSTSTORE_LOCATION": "/own.jks"}
    other_name = {"ADVERTISED_LISTENERS": "OUT://localhost:9093", "LISTENER_SECURITY_PROTOCOL_MAP": "OUT:SSL"}

    def stores(**more: str) -> list[str]:
        config = load(APACHE | own, **more)
        return [Path(config.string(f"ssl.{store}.location")).name for store in ("keystore", "truststore")]

    assert stores() == ["keys.jks", "trust.jks"]
    assert stores(SSL_CLIENT_AUTH="none") == ["keys.jks", "own.jks"]
    assert stores(**other_name) == ["own.jks", "own.jks"]
    assert stores(SSL_KEYSTORE_FILENAME="absent") == ["own.jks", "trust.jks"]


def test_variables_without_their_kind_of_listener_cause_warnings() -> None:
    unused = {
        "SSL_KEYSTORE_FILENAME": "absent",
        "TLS_TYPE": "x",
        "TLS_A_CLIENT_AUTH": "required",
        "CLIENT_USERS": "a,b",
    }
    warned = [warning.partition(" has no effect")[0] for warning in load(unused).warnings]
    assert {f"KAFKA_{name}" for name in unused} <= set(warned)


@pytest.mark.parametrize("place", ["", "mounted/"])
def test_bitnamis_stores_and_its_demand_for_certificates(folder: Path, place: str) -> None:
    write(folder, f"{place}certs/kafka.keystore.jks", f"{place}certs/kafka.truststore.jks")
    config = load(TLS, CERTIFICATE_PASSWORD="word")
    assert config.get("ssl.client.auth") == "required"
    for store in ("keystore", "truststore"):
        assert config.get(f"ssl.{store}.location") == f"{folder}/{place}certs/kafka.{store}.jks"
        assert config.get(f"ssl.{store}.password") == "word"
    named = load(TLS, CFG_SSL_KEYSTORE_LOCATION=config.string("ssl.keystore.location"))
    assert named.get("ssl.client.auth") == "required"
    assert load(TLS, TLS_TRUSTSTORE_FILE="/other.jks").get("ssl.truststore.location") == "/other.jks"


def test_a_mounted_file_gets_no_demand_for_certificates(folder: Path) -> None:
    write(folder, "certs/kafka.keystore.jks", "certs/kafka.truststore.jks", "mounted/server.properties")
    assert load(TLS).get("ssl.client.auth") == "none"


def test_a_broker_needs_no_key_and_no_users_for_the_listener_of_controllers() -> None:
    broker = {
        "CFG_NODE_ID": "2",
        "CFG_PROCESS_ROLES": "broker",
        "CFG_LISTENERS": "INNER://:9094",
        "CFG_LISTENER_SECURITY_PROTOCOL_MAP": "CONTROLLER:SASL_SSL,INNER:PLAINTEXT",
        "CFG_LISTENER_NAME_CONTROLLER_PLAIN_SASL_JAAS_CONFIG": OWN_MODULE,
    }
    config = load(CLUSTER | broker)
    assert (options(config, "CONTROLLER"), config.scram_users) == ({"user_own": "word"}, {})


def test_own_stores_get_no_default_of_bitnami_but_its_variables() -> None:
    own = TLS | {"CFG_SSL_KEYSTORE_LOCATION": "/own.jks"}
    assert load(own).get("ssl.client.auth") == "none"
    assert load(own, TLS_CLIENT_AUTH="required").get("ssl.client.auth") == "required"
    config = load(own, TLS_SASL_SSL_CLIENT_AUTH="required")
    assert config.static["listener.name.sasl_ssl.ssl.client.auth"] == "required"
    for variable, setting in (("required", "none"), ("none", "required")):
        config = load(own, TLS_CLIENT_AUTH=variable, CFG_SSL_CLIENT_AUTH=setting)
        assert config.get("ssl.client.auth") == "required"
        assert any("stricter" in warning for warning in config.warnings)


@pytest.mark.parametrize(
    ("variables", "message"),
    [
        (TLS, "certs/kafka.keystore.jks"),
        (TLS | {"TLS_TYPE": "PEM"}, "certs/kafka.keystore.key"),
        (TLS | {"TLS_TYPE": "P12"}, "KAFKA_TLS_TYPE.*JKS or PEM"),
        (APACHE | {"TLS_CLIENT_AUTH": "yes"}, "KAFKA_TLS_CLIENT_AUTH.*none, requested, required"),
        (APACHE | {"TLS_SLL_CLIENT_AUTH": "required"}, "KAFKA_TLS_SLL_CLIENT_AUTH.*listener"),
        (SASL | {"CLIENT_USERS": "a,b", "CLIENT_PASSWORDS": "hunter2"}, "each of the 2 users"),
        (SASL | {"CLIENT_PASSWORDS_FILE": "/absent"}, "KAFKA_CLIENT_PASSWORDS_FILE.*readable"),
        (SASL | {"CLIENT_PASSWORDS_FILE": "/dev/null"}, "KAFKA_CLIENT_PASSWORDS_FILE.*empty"),
    ],
)
def test_what_is_refused(folder: Path, variables: dict[str, str], message: str) -> None:
    write(folder, "certs/kafka.keystore.pem")
    with pytest.raises(ConfigError, match=message) as caught:
        load(variables)
    assert "hunter2" not in str(caught.value)


def test_plaintext_that_is_forbidden() -> None:
    with pytest.raises(ConfigError, match="ALLOW_PLAINTEXT_LISTENER"):
        BrokerConfig.load(environ={"KAFKA_CFG_NODE_ID": "1", "ALLOW_PLAINTEXT_LISTENER": "no"})


def test_each_listener_has_its_own_users() -> None:
    nodes = {"INTER_BROKER_USER": "node", "INTER_BROKER_PASSWORD": 'a "b" \\c', "CONTROLLER_PASSWORD": "d"}
    config = load(CLUSTER | nodes)
    clients, login = {"user_one": "first", "user_two": "second"}, {"username": "node", "password": 'a "b" \\c'}
    assert options(config, "CLIENT") == clients
    assert options(config, "INNER") == login | clients | {"user_node": 'a "b" \\c'}
    assert options(config, "INNER", "SCRAM-SHA-512") == login
    assert options(config, "CONTROLLER") == {
        "username": "controller_user",
        "password": "d",
        "user_controller_user": "d",
    }
    assert config.strings("sasl.enabled.mechanisms", "CONTROLLER") == ("PLAIN",)
    assert config.scram_users == {
        ("SCRAM-SHA-256", "one"): "first",
        ("SCRAM-SHA-256", "two"): "second",
        ("SCRAM-SHA-512", "one"): "first",
        ("SCRAM-SHA-512", "two"): "second",
        ("SCRAM-SHA-512", "node"): 'a "b" \\c',
    }
    assert not any("published" in warning for warning in config.warnings)


def test_the_published_password_is_a_default_with_a_warning() -> None:
    config = load(SASL)
    assert options(config, "SASL_PLAINTEXT") == {"user_user": "bitnami"}
    assert any("KAFKA_CLIENT_PASSWORDS is not set" in warning for warning in config.warnings)
    config = load(CLUSTER, CLIENT_USERS="user,a@b")
    assert options(config, "INNER") == {
        "username": "user",
        "password": "first",
        "user_user": "first",
        "user_a@b": "second",
    }
    assert options(load(SASL, BROKER_USER="old", BROKER_PASSWORD="word"), "SASL_PLAINTEXT") == {"user_old": "word"}


CONTROLLER = {
    "CFG_PROCESS_ROLES": "controller",
    "CFG_LISTENERS": "CONTROLLER://:9093",
    "CFG_LISTENER_SECURITY_PROTOCOL_MAP": "INNER:SASL_PLAINTEXT,CLIENT:SASL_PLAINTEXT,CONTROLLER:PLAINTEXT",
}


@pytest.mark.parametrize(
    ("variables", "expected"),
    [
        ({"CLIENT_PASSWORDS": ""}, {}),
        ({"CLIENT_USERS": ""}, {}),
        ({"CLIENT_PASSWORDS": "bitnami,own"}, {"one": "bitnami", "two": "own"}),
        ({"CLIENT_USERS": "", "CLIENT_PASSWORDS": "", "INTER_BROKER_PASSWORD": "inner"}, {"user": "inner"}),
    ],
)
def test_a_dedicated_controller_creates_the_users_whose_passwords_it_is_given(variables, expected):
    config = load(CLUSTER | CONTROLLER | variables)
    assert {user: word for (name, user), word in config.scram_users.items() if name == "SCRAM-SHA-512"} == expected
    assert any("creates no SCRAM users" in warning for warning in config.warnings) == (not expected)


@pytest.mark.parametrize(
    ("node", "stored"),
    [
        ({}, "inner"),
        ({"CFG_LISTENERS": "INNER://:9094,CONTROLLER://:9093,CLIENT://:9092"}, "first"),
        (CONTROLLER, "inner"),
    ],
)
def test_a_user_with_two_passwords(node, stored):
    config = load(CLUSTER | node, INTER_BROKER_USER="one", INTER_BROKER_PASSWORD="inner")
    assert [config.scram_users[name, "one"] for name in ("SCRAM-SHA-512", "SCRAM-SHA-256")] == [stored, "first"]
    assert sum("one has two passwords" in warning for warning in config.warnings) == config.is_broker


def test_own_login_modules_get_no_published_password(folder: Path) -> None:
    inline = {
        "CFG_SASL_ENABLED_MECHANISMS": "PLAIN",
        "CFG_LISTENER_NAME_SASL_PLAINTEXT_PLAIN_SASL_JAAS_CONFIG": OWN_MODULE,
    }
    (folder / "jaas.conf").write_text(f"KafkaServer {{ {OWN_MODULE} }};")
    in_options = {"OPTS": f"-Djava.security.auth.login.config={folder}/jaas.conf"}
    configs = [load(SASL | inline), load(SASL | in_options)]
    assert options(load(SASL | in_options, CLIENT_PASSWORDS="x"), "SASL_PLAINTEXT") == {"user_user": "x"}
    (folder / "jaas.conf").rename(folder / "kafka_jaas.conf")
    mounted = load(SASL)
    (folder / "jaas.conf").write_text((folder / "kafka_jaas.conf").read_text())
    for config in (*configs, mounted):
        assert options(config, "SASL_PLAINTEXT") == {"user_own": "word"}
        assert config.scram_users == {}
