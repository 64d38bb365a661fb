"""Secrets in text, commands and controls must not reach a report."""

import json
import sys

import pytest

from klamm.proxy.secrets import redact, redact_data, without_secrets
from klamm.testing import ApplicationError, Cluster

SECRETS = [
    "--api-key LEAK", "--api-key=LEAK", "-Dsasl.password=LEAK", "DB_PASS=LEAK", "AWS_SECRET_ACCESS_KEY=LEAK",
    "password = 'a LEAK'", "sasl.password: LEAK", '{"api_key": "LEAK"}', "{'clientSecret': 'LEAK'}",
    r'{"text": "{\"token\": \"LEAK\"}"}', "Authorization: Basic LEAK", "Authorization: ApiKey LEAK", "Bearer LEAK-1234",
    "postgres://app:LEAK@db/shop", "redis://:a@LEAK@cache", "https://host/path?access_token=LEAK&x=1",
    'sasl.jaas.config=org.PlainLoginModule required username="a" user_a="LEAK";', "basic.auth.user.info=a:LEAK",
    "curl -u app:LEAK url", "eyJhbGciOi.eyJLEAK.c2ln", "-----BEGIN PRIVATE KEY-----\nLEAK\n-----END PRIVATE KEY-----",
]  # fmt: skip
HARMLESS = [
    "TOPIC_AUTHORIZATION_FAILED: Not authorized", "http://localhost:8081/subjects/a@b", "group=token-service",
    "--bootstrap-server localhost:9092 --key 7", "Basic authentication has failed", "passengers=3 author=ann",
    "KeyError: 'password'", "wrong password for the user admin",
]  # fmt: skip


@pytest.mark.parametrize("text", SECRETS)
def test_a_secret_in_text_is_hidden(text):
    assert "LEAK" not in redact(text)
    assert "LEAK" not in " ".join(without_secrets(["sh", "-c", text]))
    assert "LEAK" not in json.dumps(redact_data({"rows": [text], "Api-Key": "LEAK"}))
    assert redact(redact(text)) == redact(text)


@pytest.mark.parametrize("text", HARMLESS)
def test_other_text_is_kept(text):
    assert redact(text) == text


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
