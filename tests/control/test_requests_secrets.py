"""The request log with TLS and SASL. It shows no secret, and no record's key or value."""

import base64
import json
import socket
import ssl

import pytest

from klamm.client.sasl_login import SaslLogin
from klamm.client.wire_client import WireClient
from klamm.control.requests.plain_form import PlainForm
from klamm.kproto.apis import APIS
from klamm.kproto.catalog import message_class
from klamm.kproto.errors import KafkaError
from klamm.kproto.messages.alter_configs import AlterConfigsRequest
from klamm.kproto.messages.alter_user_scram_credentials import AlterUserScramCredentialsRequest
from klamm.kproto.messages.create_delegation_token import CreateDelegationTokenRequest
from klamm.kproto.messages.create_topics import CreateTopicsRequest
from klamm.kproto.messages.describe_configs import DescribeConfigsRequest
from klamm.kproto.messages.describe_delegation_token import DescribeDelegationTokenRequest
from klamm.kproto.messages.incremental_alter_configs import IncrementalAlterConfigsRequest
from klamm.kproto.messages.renew_delegation_token import RenewDelegationTokenRequest
from klamm.kproto.messages.sasl_handshake import SaslHandshakeRequest
from klamm.kproto.records import Record, build_batch
from klamm.runtime.steps import run_to_completion
from klamm.system.addresses import split_address
from klamm.testing import Cluster
from tests.control import members
from tests.control.request_log import ask, fetch, frame, logged, produce, written

SECRET = "hunter2-hunter2"
SETTINGS = {
    "ssl.keystore.password": SECRET,
    "ssl.truststore.certificates": SECRET,
    "listener.name.sasl_ssl.plain.sasl.jaas.config": SECRET,
    "my.plugin.pin": SECRET,
    "retention.ms": "12345678",
}


def leaks(data, *secrets):
    text = json.dumps(data)
    forms = [(each.decode("latin-1"), each.hex(), base64.b64encode(each).decode().rstrip("=")) for each in secrets]
    return [form for of_secret in forms for form in of_secret if json.dumps(form)[1:-1] in text]


def send_secrets(client):
    """Send a secret in each API that can have one. Return the HMAC of a new delegation token."""
    for kind, resource_type, name in [(AlterConfigsRequest, 4, "1"), (IncrementalAlterConfigsRequest, 2, "t")]:
        row = kind.AlterConfigsResource
        for key, value in SETTINGS.items():
            configs = [row.AlterableConfig(name=key, value=value)]
            ask(client, kind(resources=[row(resource_type=resource_type, resource_name=name, configs=configs)]), 1)
    row = CreateTopicsRequest.CreatableTopic
    configs = [row.CreatableTopicConfig(name=key, value=value) for key, value in SETTINGS.items()]
    ask(client, CreateTopicsRequest(topics=[row(name="u", num_partitions=1, replication_factor=1, configs=configs)]), 7)
    own = DescribeConfigsRequest.DescribeConfigsResource(resource_type=4, resource_name="1", configuration_keys=None)
    ask(client, DescribeConfigsRequest(resources=[own], include_synonyms=True), 4)
    user = AlterUserScramCredentialsRequest.ScramCredentialUpsertion(
        name="eve", mechanism=1, iterations=4096, salt=SECRET.encode(), salted_password=SECRET.encode()
    )
    ask(client, AlterUserScramCredentialsRequest(upsertions=[user]), 0)
    hmac = ask(client, CreateDelegationTokenRequest(max_lifetime_ms=-1), 2).hmac
    assert ask(client, DescribeDelegationTokenRequest(owners=None), 2).tokens[0].hmac == hmac
    ask(client, RenewDelegationTokenRequest(hmac=hmac, renew_period_ms=1000), 2)
    return bytes(hmac)


def test_no_secret_is_in_the_log():
    with Cluster(secure="tls,plain", topics=["t"], config={"delegation.token.secret.key": SECRET}) as cluster:
        tls, address = (
            ssl.create_default_context(cafile=cluster.client_config["ssl.ca.location"]),
            cluster.bootstrap_servers,
        )
        with WireClient(address, 10, "app", tls) as client:
            client.authenticate(SaslLogin("PLAIN", "admin", "admin-secret"))
            hmac = send_secrets(client)
            request, secret = produce(), SECRET.encode()
            batch = build_batch([Record(0, 1, secret, secret, [(SECRET, secret)])])
            request.topic_data[0].partition_data[0].records = batch
            for _ in range(3):
                ask(client, request, 9)
            ask(client, fetch(), 12)
        with WireClient(address, 10, "guess", tls) as client, pytest.raises(KafkaError):
            client.authenticate(SaslLogin("PLAIN", "admin", SECRET))
        host = split_address(address)
        with tls.wrap_socket(socket.create_connection(host, 10), server_hostname=host[0]) as own:
            token = b"\0admin\0admin-secret"  # after SaslHandshake v0, it has no header
            own.sendall(frame(SaslHandshakeRequest(mechanism="PLAIN"), 0, client_id=b"old"))
            assert own.recv(1000)
            own.sendall(len(token).to_bytes(4) + token)
            assert own.recv(1000) == bytes(4)
            own.sendall(frame(produce(acks=0), 9, client_id=b"old") * 50)
            own.unwrap()
        assert [each["api"] for each in logged(cluster, 51, client_id="old")] == ["SaslHandshake"] + ["Produce"] * 50
        log = cluster.requests()
        assert leaks(log, SECRET.encode(), b"admin-secret", hmac) == []
        assert all(each["response"] is not None for each in log if each["client_id"] == "app")
        assert [written(each) for each in cluster.requests("Produce", client_id="app")] == [0, 1, 2]
        accepted, refused = cluster.requests("SaslAuthenticate")
        assert (accepted["request"], refused["errors"]) == ({"auth_bytes": "<hidden>"}, ["SASL_AUTHENTICATION_FAILED"])
        (creation,) = cluster.requests("CreateTopics")
        assert [row["value"] for row in creation["request"]["topics"][0]["configs"]] == ["<hidden>"] * 4 + ["12345678"]
        assert creation["response"]["topics"][0]["error_message"] == "<hidden>"


def test_scram_with_a_real_client():
    with Cluster(secure="scram", topics=["t"]) as cluster:
        members.produce(cluster, "t", b"a")
        messages = [(each["request"], each["response"]) for each in cluster.requests("SaslAuthenticate")]
        assert {message["auth_bytes"] for pair in messages for message in pair if message} == {"<hidden>"}
        assert written(cluster.requests("Produce")[0]) == 0


def filled(kind, number=1):
    """Return a struct that has the secret in each byte field and setting value, at any depth."""

    def value(field):
        if field.struct is not None:
            return filled(field.struct, number)
        if field.type in ("bytes", "RecordBytes"):
            return SECRET.encode() * 10
        text = SECRET if field.name == "value" else f"{kind.__name__}.{field.name}"
        return {"string": text, "uuid": b"u" * 16, "float64": float("nan")}.get(field.type, number)

    fields = [field for field in kind.__schema__.fields if field.struct is not kind]
    return kind(**{field.name: [value(field)] if field.array else value(field) for field in fields})


def test_no_message_shows_its_bytes_or_unknown_settings():
    for api in APIS.values():
        for side in ("Request", "Response") if api.low <= api.high else ():
            message = filled(message_class(api.name + side))
            for version in {api.low, api.high}:
                plain = run_to_completion(PlainForm({}).of(message, version))
                assert leaks(plain, SECRET.encode()) == [], (api.name, side)
                json.dumps(plain, allow_nan=False)


@pytest.mark.parametrize("number", [0, 2, 32])  # a group as a coordinator's key, and a topic or group as a resource
def test_an_outline_finds_the_same_names_without_the_rest(number):
    for api in APIS.values():
        for side in ("Request", "Response") if api.low <= api.high else ():
            message = filled(message_class(api.name + side), number)
            for version in range(api.low, api.high + 1):
                forms = PlainForm({}), PlainForm({}, is_outline=True)
                _, outline = (json.dumps(run_to_completion(form.of(message, version))) for form in forms)
                whole, short = ([*form.topics, "|", *form.groups, "|", *form.errors] for form in forms)
                assert short == whole and '"records"' not in outline, (api.name, side, version)


@pytest.mark.parametrize(
    ("name", "version", "epoch", "index"),
    [("Fetch", 12, "session_epoch", "partition"), ("ShareFetch", 1, "share_session_epoch", "partition_index")],
)
def test_an_outline_has_what_changes_a_fetch_session(name, version, epoch, index):
    outline = run_to_completion(PlainForm({}, is_outline=True).of(filled(message_class(f"{name}Request"), 7), version))
    assert outline[epoch] == outline["topics"][0]["partitions"][0][index] == 7
    assert outline["forgotten_topics_data"][0]["partitions"] == [7]
