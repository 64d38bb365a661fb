"""The commands and tools connect to protected clusters with the settings of a Kafka client."""

from __future__ import annotations

import os
from collections.abc import Iterator
from pathlib import Path

import pytest
from cryptography.hazmat.primitives.serialization import BestAvailableEncryption, load_pem_private_key
from cryptography.hazmat.primitives.serialization.pkcs12 import serialize_key_and_certificates
from cryptography.x509 import load_pem_x509_certificate

from compat.features.commands.in_process import Done, klamm
from klamm.cli.client_access import access_from, login_options, read_settings
from klamm.cli.kafka_tools import run_tool
from klamm.cli.main import main
from klamm.testing import Cluster


@pytest.fixture(scope="module", params=["tls", "mtls", "plain", "tls,scram", "oauth"])
def cluster(request: pytest.FixtureRequest) -> Iterator[Cluster]:
    with Cluster(secure=request.param) as running:
        running.create_topic("t")
        yield running


def tool(*arguments: str) -> int:
    try:
        return run_tool(arguments[0], list(arguments[1:]))
    except SystemExit as ended:
        return int(ended.code or 0)


def test_with_the_settings_of_the_cluster(cluster: Cluster, tmp_path: Path, capsys: pytest.CaptureFixture[str]) -> None:
    file = tmp_path / "client.properties"
    file.write_text(cluster.client_properties)
    options = ["--bootstrap-server", cluster.bootstrap_servers, "--command-config", str(file)]
    assert main(["ready", *options]) == 0
    assert main(["topics", "list", *options]) == 0
    assert main(["cluster", "status", *options]) == 0
    assert tool("kafka-topics", "--list", *options) == 0
    assert tool("cub", "kafka-ready", "-c", str(file), "-b", cluster.bootstrap_servers, "1", "20") == 0
    assert capsys.readouterr().err == ""


def test_without_them(cluster: Cluster, capsys: pytest.CaptureFixture[str]) -> None:
    assert main(["ready", "--bootstrap-server", cluster.bootstrap_servers, "--timeout", "0"]) == 1
    assert "not ready" in capsys.readouterr().err


@pytest.mark.parametrize(
    ("kinds", "old", "new", "reason"),
    [
        ("tls,scram", "admin-secret", "mistyped", "SASL_AUTHENTICATION_FAILED"),
        ("plain", "admin-secret", "mistyped", "SASL_AUTHENTICATION_FAILED"),
        ("plain", "PLAIN\n", "SCRAM-SHA-256\n", "SCRAM-SHA-256 is not enabled there; PLAIN are"),
        ("tls", "ssl.truststore", "not.truststore", "certificate verify failed"),
        (
            "plain",
            "sasl.mechanism=PLAIN",
            "sasl.mechanism=GSSAPI",
            "expected PLAIN, SCRAM-SHA-256, SCRAM-SHA-512 or OAUTHBEARER",
        ),
        ("oauth", "admin-secret", "mistyped", "the clients are the users of the broker"),
        ("oauth", "clientSecret", "secret", "sasl.jaas.config: expected a login module with clientId and clientSecret"),
        ("oauth", "endpoint.url=http", "endpoint.url=ftp", "expected a URL that begins with https:, http: or file:"),
        ("oauth", "endpoint.url=http://", "endpoint.url=http://a b", "no token from http://a b"),
        ("oauth", "token.endpoint.url", "no.url", "expected the address of the token issuer, or a file: URL"),
        ("plain", "SASL_PLAINTEXT", "SASL", "expected one of PLAINTEXT, SSL, SASL_PLAINTEXT, SASL_SSL"),
        ("plain", "sasl.jaas.config", "no.jaas.config", "sasl.jaas.config: expected a login module"),
    ],
)
def test_wrong_settings_are_refused_at_once(
    kinds: str, old: str, new: str, reason: str, tmp_path: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    file = tmp_path / "client.properties"
    with Cluster(secure=kinds) as cluster:
        assert old in cluster.client_properties
        file.write_text(cluster.client_properties.replace(old, new))
        arguments = ["--list", "--bootstrap-server", cluster.bootstrap_servers, "--command-config", str(file)]
        assert tool("kafka-topics", *arguments) == 1
    written = capsys.readouterr()
    assert reason in written.out + written.err
    assert "mistyped" not in written.out + written.err


def test_the_user_comes_from_the_jaas_file(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    module = "org.apache.kafka.common.security.plain.PlainLoginModule required"
    (tmp_path / "client").write_text("security.protocol=SASL_PLAINTEXT\nsasl.mechanism=PLAIN\n")
    (tmp_path / "right").write_text(
        f'KafkaServer {{ {module} username="a" password="b"; }};\n'
        f'KafkaClient {{ x.ScramLoginModule required username="a"; {module} username="admin" password="${{word}}"; }};'
    )
    (tmp_path / "without").write_text(f'KafkaServer {{ {module} username="admin" password="admin-secret"; }};')
    with Cluster(secure="plain") as cluster:
        (tmp_path / "own").write_text(cluster.client_properties)

        def run(jaas: str, settings: str = "client") -> Done:
            monkeypatch.setenv("KAFKA_OPTS", f"-Dword=admin-secret -Djava.security.auth.login.config={tmp_path / jaas}")
            where = ["-b", cluster.bootstrap_servers, "--command-config", str(tmp_path / settings)]
            return klamm("kafka-topics", "--list", *where)

        assert run("right") == run("missing", "own") == (0, "", "")
        assert f"or the section KafkaClient in {tmp_path / 'without'}" in run("without").err
        assert "expected a readable file" in run("missing").err


def librdkafka_file(folder: Path, settings: dict[str, object]) -> str:
    (file := folder / "kcat.conf").write_text("".join(f"{name}={value}\n" for name, value in settings.items()))
    return str(file)


@pytest.mark.parametrize("mechanism_name", ["sasl.mechanism", "sasl.mechanisms"])
def test_with_the_settings_of_librdkafka(cluster: Cluster, tmp_path: Path, mechanism_name: str) -> None:
    settings = {
        mechanism_name if name.startswith("sasl.mechanism") else name: value
        for name, value in cluster.client_config.items()
    }
    options = ["-b", cluster.bootstrap_servers, "--command-config", librdkafka_file(tmp_path, settings)]
    assert klamm("topics", "list", *options) == (0, "t\n", "")
    assert klamm("kafka-topics", "--list", "--exclude-internal", *options) == (0, "t\n", "")


@pytest.mark.parametrize(
    ("settings", "reason"),
    [
        ({"sasl.mechanisms": "PLAIN", "sasl.username": "alice"}, "sasl.password: expected a value"),
        ({"sasl.mechanisms": "PLAIN"}, "sasl.username: expected a value"),
        ({"sasl.mechanisms": "GSSAPI"}, "sasl.mechanisms"),
        ({"sasl.username": "alice", "sasl.password": "secret"}, "expected PLAIN, SCRAM-SHA-256"),
        ({"sasl.mechanisms": "OAUTHBEARER"}, "sasl.oauthbearer.client.id: expected a value"),
        ({"ssl.ca.pem": "no certificate"}, "ssl.ca.pem"),
    ],
)
def test_errors_name_the_setting_of_librdkafka(tmp_path: Path, settings: dict[str, object], reason: str) -> None:
    file = librdkafka_file(tmp_path, {"security.protocol": "sasl_ssl", **settings})
    done = klamm("topics", "list", "-b", "127.0.0.1:1", "--command-config", file)
    assert done.status != 0
    assert reason in done.err
    assert "jaas" not in done.err.lower()


@pytest.mark.parametrize(
    ("settings", "warning"),
    [
        ({"ssl.ca.location": "missing.pem"}, "ignored ssl.ca.location=missing.pem: No such file"),
        ({"ssl.ca.pem": "", "ssl.ca.location": "absent.pem"}, "ignored ssl.ca.location=absent.pem"),
        ({"ssl.key.location": "missing.pem"}, "ignored ssl.key.location"),
        ({"ssl.crl.location": "list.pem"}, "ignored ssl.crl.location"),
        ({"enable.ssl.certificate.verification": "false"}, "always verify"),
        ({"ssl.ca.location": "ca.pem", "sasl.jaas.config": "unused"}, "set ssl.truststore.location"),
        ({"ssl.key.location": "elsewhere.pem", "sasl.jaas.config": "unused"}, ""),
    ],
)
def test_an_unusable_tls_setting_of_librdkafka_gets_a_warning(capsys, settings, warning):
    assert access_from({"security.protocol": "ssl", **settings}).tls is not None
    printed = capsys.readouterr().err
    assert warning in printed and bool(printed) == bool(warning)


def test_a_directory_of_cas_replaces_the_systems(tmp_path: Path) -> None:
    with Cluster(secure="tls") as secured:
        (tmp_path / "0123abcd.0").write_bytes(Path(secured.client_config["ssl.ca.location"]).read_bytes())
    assert (
        access_from({"security.protocol": "ssl", "ssl.ca.location": str(tmp_path)}).tls.cert_store_stats()["x509"] == 1
    )


def test_librdkafkas_ca_counts_beside_a_pkcs12_key_store(tmp_path: Path) -> None:
    with Cluster(secure="mtls") as secured:
        config = secured.client_config
        key = load_pem_private_key(Path(config["ssl.key.location"]).read_bytes(), None)
        certificate = load_pem_x509_certificate(Path(config["ssl.certificate.location"]).read_bytes())
        store = tmp_path / "client.p12"
        store.write_bytes(serialize_key_and_certificates(b"c", key, certificate, None, BestAvailableEncryption(b"pw")))
        settings = {name: config[name] for name in ("security.protocol", "ssl.ca.location")}
        file = librdkafka_file(tmp_path, {**settings, "ssl.keystore.location": store, "ssl.keystore.password": "pw"})
        done = klamm("topics", "list", "-b", secured.bootstrap_servers, "--command-config", file)
    assert (done.status, done.err) == (0, "")


def test_librdkafkas_values_have_no_escapes(tmp_path: Path) -> None:
    settings = {"sasl.password": "ab\\cd\\", "sasl.username": "ann", "ssl.ca.location": "C:\\certs\\new.pem"}
    assert read_settings(librdkafka_file(tmp_path, settings)) == settings


def test_librdkafkas_oauth_extensions() -> None:
    settings = {f"sasl.oauthbearer.{name}": "a=1,b=2" for name in ("client.id", "client.secret", "extensions")}
    assert login_options(settings, "OAUTHBEARER").items() >= {("extension_a", "1"), ("extension_b", "2")}


def test_librdkafkas_aliases_and_its_ca_for_the_issuer(tmp_path: Path) -> None:
    (tmp_path / "ca.pem").write_text("PEM")
    settings = {f"sasl.oauthbearer.client.credentials.client.{name}": name for name in ("id", "secret")}
    options = login_options(settings | {"https.ca.location": str(tmp_path / "ca.pem")}, "OAUTHBEARER")
    assert (options["clientId"], options["clientSecret"]) == ("id", "secret")
    assert options["ssl.truststore.certificates"] == "PEM"


@pytest.mark.parametrize(
    ("name", "others", "secret"),
    [
        ("ssl.key.password", "ssl.key.location", "a\\tb"),
        ("ssl.key.password", "ssl.keystore.location", "a\tb"),
        ("ssl.key.password", "ssl.ca.location ssl.truststore.location", "a\tb"),
        ("ssl.keystore.password", "ssl.keystore.location ssl.ca.location", "a\\tb"),
        ("sasl.oauthbearer.client.credentials.client.secret", "sasl.oauthbearer.method", "a\\tb"),
        ("sasl.oauthbearer.client.credentials.client.secret", "sasl.jaas.config", "a\tb"),
    ],
)
def test_a_secret_of_both_clients_has_escapes_only_for_java(tmp_path: Path, name, others, secret) -> None:
    file = librdkafka_file(tmp_path, {name: "a\\tb", **dict.fromkeys(others.split(), "x")})
    assert read_settings(file)[name] == secret


@pytest.mark.posix("it has no /dev/fd")
def test_the_settings_may_come_from_a_pipe(monkeypatch) -> None:
    monkeypatch.delenv("KLAMM_BOOTSTRAP_SERVER", raising=False)
    with Cluster(secure="plain", topics=["t"]) as secured:
        reading, writing = os.pipe()
        with open(writing, "w") as pipe:
            pipe.write(secured.client_properties)
        with open(reading):
            done = klamm("topics", "list", "--command-config", f"/dev/fd/{reading}")
    assert (done.status, done.out) == (0, "t\n")


def test_a_java_client_with_a_config_provider_and_the_jvms_trust_store(tmp_path: Path, monkeypatch) -> None:
    monkeypatch.setenv("SECRET", "admin-secret")
    with Cluster(secure="tls,plain") as secured:
        (tmp_path / "usual").write_text(secured.client_properties)
        settings = read_settings(str(tmp_path / "usual"))
        store = {name: settings.pop(name) for name in list(settings) if name.startswith("ssl.truststore.")}
        if "ssl.truststore.certificates" in store:
            store["ssl.truststore.location"] = str(tmp_path / "ca.pem")
            (tmp_path / "ca.pem").write_text(store["ssl.truststore.certificates"])
        names = {"location": "", "password": "Password", "type": "Type"}
        flags = (
            f"-Djavax.net.ssl.trustStore{end}={store.get(f'ssl.truststore.{key}', '')}" for key, end in names.items()
        )
        monkeypatch.setenv("KAFKA_OPTS", " ".join(flags))
        settings["sasl.jaas.config"] = settings["sasl.jaas.config"].replace("admin-secret", "${env:SECRET}")
        settings["ssl.truststore.type"] = store["ssl.truststore.type"]  # that alone names no store
        settings["config.providers"] = "env"
        settings["config.providers.env.class"] = "org.apache.kafka.common.config.provider.EnvVarConfigProvider"
        file = librdkafka_file(tmp_path, settings)
        done = klamm("topics", "list", "-b", secured.bootstrap_servers, "--command-config", file)
    assert (done.status, done.err) == (0, "")
