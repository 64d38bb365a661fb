"""`--secure iam`. The logins are signed by kafka-python and by AWS's Python signer, not by the code under test."""

import json
from base64 import b64encode, urlsafe_b64encode
from types import SimpleNamespace
from urllib.error import HTTPError
from urllib.parse import urlencode
from urllib.request import Request, urlopen

import pytest
from confluent_kafka import Producer
from kafka import KafkaProducer
from kafka.net.sasl.msk import AwsMskIamClient

from klamm.cli.client_access import access_from
from klamm.engine.choice import not_offered
from klamm.kproto import errors
from klamm.kproto.messages.produce import ProduceResponse
from klamm.kproto.messages.sasl_authenticate import SaslAuthenticateRequest, SaslAuthenticateResponse
from klamm.kproto.messages.sasl_handshake import SaslHandshakeRequest, SaslHandshakeResponse
from klamm.launch.spec import ClusterSpec
from klamm.presets.preset import preset
from klamm.presets.snippets import is_generated, java_settings, properties
from klamm.server.config.values import ConfigError
from klamm.server.security.sasl.exchange import AuthenticationError
from klamm.server.security.sasl.msk_iam import IamExchange, IamLogins
from klamm.server.security.sasl.oauthbearer import InvalidTokenError
from klamm.testing import Cluster, ClusterError
from klamm.testing.wire import WireClient
from tests.cli.commands import run_here
from tests.cluster_settings import LONG_TIMEOUTS
from tests.control.fault_probes import delivers, is_served
from tests.proxy.item_requests import produce

FROM_AWS = (
    "https://kafka.eu-west-1.amazonaws.com/?Action=kafka-cluster%3AConnect&X-Amz-Algorithm=AWS4-HMAC-SHA256&X-Amz-C"
    "redential=alice%2F20261231%2Feu-west-1%2Fkafka-cluster%2Faws4_request&X-Amz-Date=20261231T060519Z&X-Amz-Expire"
    "s=900&X-Amz-SignedHeaders=host&X-Amz-Security-Token=a%2Bb%2Fc%3D&X-Amz-Signature=c2ef9ee6df07221ba5e8a4b3bd389"
    "9fe9450322e4ee9ddbd7e45dc936f645199&User-Agent=aws-msk-iam-sasl-signer-python%2F1.0.2"
)
"""The URL in a token of aws-msk-iam-sasl-signer-python 1.0.2, for alice with a made-up session token."""
EXPIRES_MS = 1_798_698_019_000
MECHANISMS = ("AWS_MSK_IAM", "OAUTHBEARER")
MODULE = "software.amazon.msk.auth.iam.IAMLoginModule required"
PREFIX = "listener.name.sasl_plaintext"


def signed(user="alice", secret=None, session=None, **attributes):
    signer = AwsMskIamClient("127.0.0.1", user, f"{user}-secret" if secret is None else secret, "eu-west-1", session)
    vars(signer).update(attributes)
    return json.loads(signer.first_message())


def encoded(url):
    return urlsafe_b64encode(url.encode()).decode().rstrip("=")


def token_of(fields):
    return encoded(f"https://{fields['host']}/?{urlencode(fields)}")


def logins_at(now_ms):
    broker = SimpleNamespace(clock=SimpleNamespace(time_ms=lambda: now_ms), token_expiries=[])
    return IamLogins(broker, {"alice": "alice-secret"})


def log_in(client, mechanism, fields):
    """Return the last response of a login."""

    def send(text):
        return client.ask(SaslAuthenticateRequest(auth_bytes=text.encode()), 1, SaslAuthenticateResponse)

    assert not client.ask(SaslHandshakeRequest(mechanism=mechanism), 1, SaslHandshakeResponse).error_code
    if mechanism == "AWS_MSK_IAM":
        return send(json.dumps(fields))
    response = send(f"n,,\x01auth=Bearer {token_of(fields)}\x01\x01")
    return send("\x01") if response.auth_bytes else response


def accepts(node, mechanism, fields):
    with WireClient(node.bootstrap_servers) as client:
        return not log_in(client, mechanism, fields).error_code


@pytest.fixture(scope="module")
def running():
    config = {**LONG_TIMEOUTS, "connection.failed.authentication.delay.ms": 0}
    with Cluster(secure="iam,acl", brokers=2, controllers=1, topics=["t:1:2"], registry=True, config=config) as cluster:
        yield cluster


@pytest.fixture
def cluster(running):
    running.reset()
    return running


def test_a_token_of_aws_is_valid_from_five_minutes_before_its_date_until_it_expires():
    token, first_ms = encoded(FROM_AWS), EXPIRES_MS - 900_000 - 300_000
    for now_ms in (first_ms, EXPIRES_MS - 1):
        assert logins_at(now_ms).validate_token(token)[:2] == ("alice", EXPIRES_MS)
    for now_ms, reason in ((first_ms - 1000, "dated 301 s in the future"), (EXPIRES_MS, "expired 0 s ago")):
        with pytest.raises(InvalidTokenError, match=reason):
            logins_at(now_ms).validate_token(token)


@pytest.mark.parametrize(
    "change", [("Expires=900", "Expires=901"), ("Token=a", "Token=b"), ("kafka.eu", "kafka.us"), ("%2Feu", "%2Fus")]
)
def test_the_signature_covers_the_lifetime_session_token_host_and_region(change):
    with pytest.raises(InvalidTokenError, match="wrong secret key for the user alice"):
        logins_at(EXPIRES_MS - 1).validate_token(encoded(FROM_AWS.replace(*change)))


@pytest.mark.parametrize(
    ("change", "reason"),
    [
        (b"", "not a JSON object"),
        (b"\xff\xfe\xfd", "not a JSON object"),
        (b"[]", "not a JSON object"),
        pytest.param(b"[" * 30_000, "not a JSON object", id="nested"),
        pytest.param(b" " * 40_000, "it has 40000 bytes", id="large"),
        ({"version": "hidden"}, "its version is not 2020_10_22"),
        ({"host": None}, "host is missing"),
        ({"host": ["hidden"]}, "host is invalid"),
        ({"action": "hidden"}, "Action is invalid; expected kafka-cluster:Connect"),
        ({"x-amz-algorithm": "hidden"}, "X-Amz-Algorithm is invalid"),
        ({"x-amz-signedheaders": "host;hidden"}, "X-Amz-SignedHeaders is invalid"),
        ({"x-amz-credential": "hidden/20260101/eu-west-1/s3/aws4_request"}, "X-Amz-Credential is invalid"),
        ({"x-amz-credential": "\ud800/20260101/eu/kafka-cluster/aws4_request"}, "X-Amz-Credential is invalid"),
        ({"x-amz-credential": "hidden/20200101/eu/kafka-cluster/aws4_request"}, "another day than X-Amz-Date"),
        ({"x-amz-date": "20261340T000000Z"}, "X-Amz-Date is invalid"),
        ({"x-amz-expires": "604801"}, "expected at most 604800 seconds"),
        ({"x-amz-expires": -1}, "X-Amz-Expires is invalid"),
        ({"x-amz-security-token": "hidden\ud800"}, "X-Amz-Security-Token is invalid"),
        ({"x-amz-signature": "é" * 64}, "X-Amz-Signature is invalid"),
    ],
)
def test_a_malformed_login_is_explained_but_not_quoted(change, reason):
    exchange = IamExchange(logins_at(0), "id")
    with pytest.raises(AuthenticationError, match=reason) as raised:
        exchange.respond(change if isinstance(change, bytes) else json.dumps(signed() | change).encode())
    assert reason in raised.value.message and "hidden" not in raised.value.message
    assert exchange.identity is None


@pytest.mark.parametrize("token", ["a", "____", "eyJhbGciOiJub25lIn0.eyJzdWIiOiJhZG1pbiJ9.", encoded("https://[/?")])
def test_a_token_that_is_no_url_is_explained(token):
    with pytest.raises(InvalidTokenError, match="not a signed URL"):
        logins_at(0).validate_token(token)


@pytest.mark.parametrize("mechanism", MECHANISMS)
def test_the_access_key_is_the_user_of_acls(cluster, mechanism):
    leader, codes = cluster.nodes[cluster.leader("t")], []
    for fields in (signed("admin", expires="600"), signed("alice", session="made+up=", expires="599.5")):
        with WireClient(leader.bootstrap_servers) as client:
            lifetime_ms = log_in(client, mechanism, fields).session_lifetime_ms
            if mechanism == "AWS_MSK_IAM":
                assert lifetime_ms == 0, "the session outlives the signature"
            else:
                assert 500_000 < lifetime_ms <= 600_000
            codes.append(
                client.ask(produce(("t", 0)), 9, ProduceResponse).responses[0].partition_responses[0].error_code
            )
    assert codes == [errors.NONE, errors.TOPIC_AUTHORIZATION_FAILED]


@pytest.mark.parametrize("mechanism", MECHANISMS)
def test_only_the_report_tells_a_wrong_secret_from_an_unknown_key(cluster, mechanism):
    messages = set()
    for number, fields in enumerate((signed(secret="mistyped"), signed("mistyped", secret=""))):
        with WireClient(cluster.nodes[1].bootstrap_servers, client_id=f"client-{number}") as client:
            response = log_in(client, mechanism, fields)
        assert response.error_code == errors.SASL_AUTHENTICATION_FAILED
        messages.add(response.error_message.rpartition("]: ")[2])
    assert messages == {"Access denied" if mechanism == "AWS_MSK_IAM" else '{"status":"invalid_token"}'}
    report = " ".join(cluster.report()["text"].split())
    assert "wrong secret key for the user alice" in report and "no user has this access key" in report
    assert "mistyped" not in report


def test_the_controls_expire_sessions_and_signatures_on_all_brokers(cluster):
    old, of_bob = signed(), signed("bob")
    with (
        WireClient(cluster.nodes[1].bootstrap_servers) as first,
        WireClient(cluster.nodes[2].bootstrap_servers) as second,
    ):
        assert not log_in(first, "AWS_MSK_IAM", old).error_code and not log_in(second, "OAUTHBEARER", old).error_code
        assert cluster.expire_tokens("alice")["sessions"] == 2
        assert not log_in(first, "AWS_MSK_IAM", new := signed()).error_code
        assert (is_served(first), is_served(second)) == (True, False)
        assert cluster.expire_sessions("alice") == {"sessions": 1}
        assert not is_served(first)
    for node in (cluster.nodes[1], cluster.nodes[2]):
        for mechanism in MECHANISMS:
            assert [accepts(node, mechanism, fields) for fields in (old, new, of_bob)] == [False, True, True]


def test_http_services_take_a_token_or_the_keys_as_a_password(cluster):
    def status(authorization):
        try:
            with urlopen(Request(f"{cluster.registry_url}/subjects", headers={"Authorization": authorization})) as done:
                return done.status
        except HTTPError as error:
            with error:
                return error.code

    for user, secret, expected in (("admin", "admin-secret", 200), ("bob", "bob-secret", 403), ("admin", "no", 401)):
        assert status(f"Bearer {token_of(signed(user, secret))}") == expected
        assert status(f"Basic {b64encode(f'{user}:{secret}'.encode()).decode()}") == expected
    with WireClient(cluster.nodes[1].bootstrap_servers) as client:
        refused = client.ask(SaslHandshakeRequest(mechanism="PLAIN"), 1, SaslHandshakeResponse)
    assert (refused.error_code, tuple(refused.mechanisms)) == (errors.UNSUPPORTED_SASL_MECHANISM, MECHANISMS)


def test_the_settings_for_clients_and_commands_need_no_aws_library(cluster, tmp_path):
    assert delivers(Producer(cluster.client_config))
    producer = KafkaProducer(**cluster.kafka_python_config)
    assert producer.send("t", b"v").get(30).offset == 1
    producer.close()
    (file := tmp_path / "client.properties").write_text(cluster.client_properties)
    done = run_here("topics", "list", "--bootstrap-server", cluster.bootstrap_servers, "--command-config", str(file))
    assert done.returncode == 0 and "t" in done.stdout.split(), done.stderr


def test_the_properties_file_is_recognized_and_needs_its_keys(tmp_path):
    chosen = preset(["iam"], tmp_path, "127.0.0.1", 0)
    text = properties(chosen, "127.0.0.1:1")
    assert is_generated(text, "127.0.0.1") and not is_generated(text.replace("admin", "alice"), "127.0.0.1")
    with pytest.raises(ConfigError, match="klamm does not read AWS credentials"):
        access_from(java_settings(chosen, "127.0.0.1:1") | {"sasl.jaas.config": "OAuthBearerLoginModule required;"})


def test_a_listener_with_its_own_keys_and_one_mechanism():
    config = {
        "sasl.enabled.mechanisms": "AWS_MSK_IAM",
        f"{PREFIX}.aws_msk_iam.sasl.jaas.config": f'{MODULE} user_test="x";',
    }
    with Cluster(secure="iam", config=config) as cluster:
        fields = signed("test", "x")
        assert [accepts(cluster, "AWS_MSK_IAM", each) for each in (fields, signed())] == [True, False]
        cluster.expire_tokens()
        assert not accepts(cluster, "AWS_MSK_IAM", fields)


@pytest.mark.parametrize(
    ("name", "value", "reason"),
    [
        ("aws_msk_iam.sasl.jaas.config", f"{MODULE};", "user_ACCESS_KEY="),
        (
            "oauthbearer.sasl.server.callback.handler.class",
            "org.apache.kafka.common.security.oauthbearer.OAuthBearerValidatorCallbackHandler",
            "this listener verifies IAM logins",
        ),
    ],
)
def test_settings_that_are_refused(name, value, reason):
    with pytest.raises((ClusterError, ConfigError), match=reason):
        Cluster(secure="iam", config={f"{PREFIX}.{name}": value}).start()


def test_kafka_as_the_engine_is_refused():
    assert not_offered(ClusterSpec(secure="tls,iam")).startswith("secure=iam is not offered with Kafka")
