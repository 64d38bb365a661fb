"""Secrets in text, commands and controls must not reach a report."""

import json
import logging
import sys

import pytest

from klamm.explore import phrases
from klamm.kproto.messages.describe_configs import DescribeConfigsRequest
from klamm.launch.node import NodeInProcess
from klamm.proxy.secrets import redact, redact_data, without_secrets
from klamm.schemas.record_json import DecodedRecord
from klamm.testing import ApplicationError, Cluster
from klamm.testing.wire import WireClient
from tests.proxy.item_requests import ask

SECRETS = [
    "--api-key LEAK", "--api-key=LEAK", "-Dsasl.password=LEAK", "DB_PASS=LEAK", "AWS_SECRET_ACCESS_KEY=LEAK",
    "password = 'a LEAK'", "sasl.password: LEAK", '{"api_key": "LEAK"}', "{'clientSecret': 'LEAK'}",
    r'{"text": "{\"token\": \"LEAK\"}"}', "Authorization: Basic LEAK", "Authorization: ApiKey LEAK", "Bearer LEAK-1234",
    "postgres://app:LEAK@db/shop", "redis://:a@LEAK@cache", "https://host/path?access_token=LEAK&x=1",
    'sasl.jaas.config=org.PlainLoginModule required username="a" user_a="LEAK";', "basic.auth.user.info=a:LEAK",
    "curl -u app:LEAK url", "eyJhbGciOi.eyJLEAK.c2ln", "-----BEGIN PRIVATE KEY-----\nLEAK\n-----END PRIVATE KEY-----",
    '{ "password" : "LEAK" }', "password  = LEAK", "password:  LEAK", "('sasl.password', 'LEAK')",
    '"sasl.password"="LEAK"', "'password' => 'LEAK'", "<password>LEAK</password>", "secret_key_base: LEAK",
    "postgres://app:a/LEAK@db", "password=a&LEAK", r'"password": "a\"LEAK"', "config['api_key'] = 'LEAK'",
    "['app', '--password', 'LEAK']", "[('token', b'LEAK')]", "uses the token: LEAK for that", "tokens=LEAK",
    "sends authorization: basic LEAK", "with password: secretLEAK for ann", "a?token=1&secret=LEAK", "password=a'LEAK",
    r'"{\"token\": \"a\\\"LEAK\"}"', "token.endpoint.url=https://host?secret=LEAK", "Basic Authentication1LEAK=",
]  # fmt: skip
HARMLESS = [
    "TOPIC_AUTHORIZATION_FAILED: Not authorized", "http://localhost:8081/subjects/a@b", "group=token-service",
    "--bootstrap-server localhost:9092 --key 7", "Basic authentication has failed", "passengers=3 author=ann",
    "KeyError: 'password'", "wrong password for the user admin",
    "Error during authorization: topic orders is denied", "Failed to get token: connection refused",
    "Unexpected token: }", "Basic Authentication failed", "max_tokens=100", "delegation.token.max.lifetime.ms=5",
    "TokenExpiredError: jwt expired", "app/secrets.py:12", "http://[::1]:8081/a@b", "http://localhost:8081?u=a@b",
]  # fmt: skip


@pytest.mark.parametrize("text", SECRETS)
def test_a_secret_in_text_is_hidden(text):
    assert "LEAK" not in redact(text)
    assert "LEAK" not in " ".join(without_secrets(["sh", "-c", text]))
    assert "LEAK" not in json.dumps(redact_data({"rows": [text], "Api-Key": "LEAK"}))
    assert redact(redact(text)) == redact(text)


@pytest.mark.parametrize(
    "text",
    [
        "login with token: changeme expired",
        "using auth: changeme now",
        "checking token: changeme now",
        "Authorization: Basic Changeme",
        "Bearer Changeme",
        "Bearer changeme",
        "Bearer Tokens.changeme",
    ],
)
def test_a_secret_that_is_an_ordinary_word_is_hidden(text):
    assert "hangeme" not in redact(text)


@pytest.mark.parametrize(
    "text",
    [
        "Failed to get access token: connection refused",
        "Failed to load credentials: file not found",
        "Error checking authorization: connection refused",
        "Error while checking authorization: connection refused",
        "Basic Consumer started",
        "Bearer access token expired",
        "Bearer scheme required",
    ],
)
def test_an_error_about_a_secret_keeps_its_cause(text):
    assert redact(text) == text


@pytest.mark.parametrize("text", HARMLESS)
def test_other_text_is_kept(text):
    assert redact(text) == text


def test_a_warning_hides_a_secret(monkeypatch):
    stop = NodeInProcess.stop

    async def warn_and_stop(node):
        logging.getLogger("klamm.plugin").warning("cannot reach postgres://app:LEAK@db")
        await stop(node)

    with Cluster(brokers=2, controllers=1) as cluster, monkeypatch.context() as patch:
        patch.setattr(NodeInProcess, "stop", warn_and_stop)
        cluster.nodes[2].stop()
        assert "cannot reach postgres://app:<hidden>@db" in [row["text"] for row in cluster.report()["warnings"]]


def test_a_printed_finding_hides_the_secrets_of_a_record():
    record = DecodedRecord("t", 0, 0, 0, b"token=LEAK", {"user": "ann", "password": "LEAK"}, [], None, None, None)
    assert phrases.as_json(record)["value"]["password"] == "LEAK"  # programs read the JSON report
    assert phrases.record_text(phrases.as_json(record)) == (
        't: "token=<hidden>" -> {"user": "ann", "password": "<hidden>"}'
    )


def test_the_request_log_hides_a_password_in_a_public_setting():
    own = DescribeConfigsRequest.DescribeConfigsResource(
        resource_type=4, resource_name="1", configuration_keys=["broker.rack"]
    )
    with Cluster(config={"broker.rack": "https://app:LEAK@host"}) as cluster:
        with WireClient(cluster.bootstrap_servers, client_id="app") as client:
            ask(client, DescribeConfigsRequest(resources=[own], include_synonyms=True), 4)
        logged = json.dumps(cluster.requests("DescribeConfigs"))
    assert "https://app:<hidden>@host" in logged and "LEAK" not in logged


def test_the_output_that_a_package_sends_is_returned_but_not_recorded():
    with Cluster() as cluster:
        entry = cluster.note(f"{'x' * 5000} token=LEAK", is_recorded=False)
        assert entry["text"] == f"{'x' * 5000} token=<hidden>"
        assert cluster.report()["timeline"] == []


def test_no_way_into_the_report_shows_a_secret():
    long_url = f"postgres://app:LEAK{'x' * 80}LEAK@db"
    with Cluster() as cluster:
        cluster.produce("t", {"api_key": "LEAK"}, headers=[("password", "LEAK"), ("Authorization", b"LEAK")])
        cluster.produce("t", b'{"token": "LEAK"}', key=long_url, headers={"Authorization": "LEAK"})
        cluster.produce("t", records=[{"value": f"see {long_url}", "headers": [["cookie", "LEAK"]]}])
        cluster.note("connects to postgres://app:LEAK@db")
        program = "import sys; sys.exit(' '.join(sys.argv[1:]))"
        with pytest.raises(ApplicationError) as crash:
            cluster.run([sys.executable, "-c", program, "--api-key", "LEAK", "--db", "mysql://a:LEAK@db"]).wait(60)
        report = cluster.report()
    assert "has crashed" in report["causes"][0]
    assert "LEAK" not in json.dumps([report, str(crash.value), crash.value.__notes__])
