"""Tests that a `--secure` cluster is handed over to Kafka and back without extra options, and stays protected."""

from pathlib import Path

import pytest

from compat.clusters.hand_over.scenario import HandOverScenario, hand_over_scenario

pytestmark = [pytest.mark.soak("starts real Kafka"), pytest.mark.needs("java", "mvn"), pytest.mark.timeout(900)]


def access_of(cluster: HandOverScenario, user: str, password: str = "") -> list[str]:
    """The options of another user than admin."""
    text = Path(cluster.access[1]).read_text().replace("admin-secret", password or f"{user}-secret")
    text = text.replace('"admin"', f'"{user}"')
    if "sasl." not in text:
        lines = [line for line in text.splitlines() if not line.startswith("ssl.key")]
        certificate = cluster.folder / f"klamm-secure/{user}.pem"
        text = "\n".join([*lines, "ssl.keystore.type=PEM", f"ssl.keystore.location={certificate}"])
    (cluster.folder / user).write_text(text)
    return ["--command-config", str(cluster.folder / user)]


def check_protection(cluster: HandOverScenario, word: str, has_passwords: bool) -> None:
    cluster.run("produce", "orders", *access_of(cluster, "alice"), lines=word)
    refused = cluster.attempt("produce", "orders", *access_of(cluster, "bob"), lines="bob")
    assert refused.returncode == 1 and "AUTHORIZATION_FAILED" in refused.stderr, refused.stderr
    if has_passwords:
        assert cluster.attempt("topics", "list", *access_of(cluster, "alice", "wrong")).returncode == 2


@pytest.mark.parametrize(
    "options",
    ["tls,scram,acl", "mtls,acl --memory", "plain,acl --brokers 3", "tls,scram,acl --brokers 2 --controllers 1"],
)
def test_to_kafka_and_back(tmp_path: Path, options: str) -> None:
    with hand_over_scenario(tmp_path, "--secure", *options.split(), "--topic", "orders:1") as cluster:
        cluster.run("acls", "create", "--allow-principal", "alice", "--producer", "--topic", "orders")
        check_protection(cluster, "first", "mtls" not in options)
        printed = ""
        for engine in ("kafka", "klamm"):
            printed += cluster.hand_over(engine)
            cluster.restart()
            check_protection(cluster, engine, "mtls" not in options)
        assert cluster.run("consume", "orders", "--exit").split() == ["first", "kafka", "klamm"]
    assert "admin-secret" not in printed
    assert (tmp_path / "klamm-secure/klamm-private/klamm-node.secret").read_text().strip() not in printed


@pytest.mark.parametrize("options", ["tls,scram,acl", "plain,acl --brokers 2"])
def test_klamm_is_killed_and_comes_back_to_its_cluster(tmp_path: Path, options: str) -> None:
    with hand_over_scenario(tmp_path, "--secure", *options.split(), "--topic", "orders:1") as cluster:
        for step in ("join", "replicas", "controllers"):
            cluster.run("produce", "orders", lines=step)
            cluster.hand_over("kafka", "--until", step)
            cluster.start_first()
        cluster.hand_over("kafka")
        assert cluster.run("consume", "orders", "--exit").split() == ["join", "replicas", "controllers"]


def test_tokens_stay_valid(tmp_path: Path) -> None:
    """The issuer ends with klamm, but Kafka accepts what it has signed."""
    from confluent_kafka import Producer

    from tests.cli.http_calls import as_admin

    with hand_over_scenario(tmp_path, "--secure", "oauth,acl", "--topic", "orders:1") as cluster:
        token = as_admin("oauth", tmp_path / "klamm-secure")[1]["authorization"].removeprefix("Bearer ")
        assert "another issuer" in cluster.hand_over("kafka")
        producer, errors = Producer({
            "bootstrap.servers": cluster.servers, "security.protocol": "SASL_PLAINTEXT",
            "sasl.mechanism": "OAUTHBEARER", "oauth_cb": lambda _: (token, 4e9),
        }), []  # fmt: skip
        producer.produce("orders", b"x", on_delivery=lambda error, _: errors.append(error))
        producer.flush(60)
        assert errors == [None]
