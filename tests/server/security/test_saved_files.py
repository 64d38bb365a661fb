"""Properties, JAAS, PEM and key set files as editors save them, and the errors for files that cannot be used."""

from __future__ import annotations

import json
import re
import textwrap

import pytest
from cryptography.hazmat.primitives.serialization import BestAvailableEncryption, Encoding, PrivateFormat

from compat.features.security.credentials import STORES
from compat.features.security.restrictions import PLAIN_MODULE
from klamm.launch.settings_sources import read_properties
from klamm.server.config.broker_config import BrokerConfig
from klamm.server.config.values import ConfigError
from klamm.server.security.sasl.issuer import Issuer
from klamm.server.security.sasl.jaas import LoginModule, login_modules, read_jaas_file
from klamm.server.security.sasl.key_set import read_keys
from klamm.server.security.tls.context import client_context
from klamm.server.security.tls.stores import read_identity, read_trusted, settings_of, settings_of_client

PEM = (STORES / "member.pem").read_text()
KEY, CERTIFICATE = PEM[: PEM.index("-----BEGIN CERT")], PEM[PEM.index("-----BEGIN CERT") :]
OTHER = (STORES / "neighbours.crt").read_text()
MODULE = f'{PLAIN_MODULE}\n  user_a="s\u00e9cret word"\n  user_b="b";'
USERS = [LoginModule(PLAIN_MODULE.split()[0], {"user_a": "s\u00e9cret word", "user_b": "b"})]
WAYS = {
    "clean": lambda text: text.encode(),
    "bom": lambda text: text.encode("utf-8-sig"),
    "utf-16": lambda text: text.replace("\n", "\r\n").encode("utf-16"),
    "utf-16-without-bom": lambda text: text.encode("utf-16-le"),
    "utf-16-be": lambda text: f"\ufeff{text}".encode("utf-16-be"),
    "latin-1": lambda text: text.encode("latin-1"),
    "crlf": lambda text: text.replace("\n", "\r\n").encode(),
    "cr": lambda text: text.replace("\n", "\r").encode(),
    "indented": lambda text: textwrap.indent(text, " \t ").encode(),
    "trailing-spaces": lambda text: re.sub(r"(?<!\\)\n", "  \n", text).encode(),
    "blank-lines": lambda text: re.sub(r"(?<!\\)\n", "\n\n", f"\n{text}").encode(),
    "no-last-line-end": lambda text: text.rstrip().encode(),
}


@pytest.fixture(params=WAYS)
def save(request, tmp_path):
    def saved(text):
        (tmp_path / "file").write_bytes(WAYS[request.param](text))
        return str(tmp_path / "file")

    return saved


def identity(**settings):
    named = {f"ssl.{name.replace('_', '.')}": str(value) for name, value in settings.items()}
    return read_identity(settings_of_client({"ssl.keystore.type": "PEM", **named}))


def subjects(found):
    return [each.subject.rfc4514_string() for each in found.chain]


def test_pem(save):
    path = save(f"Bag Attributes\n  friendlyName: J\u00fcrgen\n{PEM}{OTHER}")
    assert subjects(identity(keystore_location=path)) == ["CN=member", "CN=neighbours"]
    trusted = read_trusted(settings_of_client({"ssl.truststore.type": "PEM", "ssl.truststore.location": path}))
    assert trusted == [each.public_bytes(Encoding.DER) for each in identity(keystore_location=path).chain]


def test_jaas(save):
    path = save(f"// f\u00fcr Kafka\nKafkaServer {{\n{MODULE}\n}};\n")
    assert read_jaas_file(path, {}) == {"KafkaServer": USERS}


def test_key_set(save):
    keys = [{"kty": "EC", "kid": "schl\u00fcssel"}]
    path = save(json.dumps({"keys": keys}, indent=2, ensure_ascii=False) + "\n")
    assert read_keys(Issuer("url", f"file:{path}", {}, {})) == keys


def test_properties(save):
    values = {
        "listeners": "SASL_SSL://:9092",
        "listener.name.sasl_ssl.plain.sasl.jaas.config": MODULE,
        "ssl.keystore.key": KEY,
        "ssl.keystore.certificate.chain": CERTIFICATE,
    }
    lines = (f"{name} = " + " \\\n".join(value.splitlines()) for name, value in values.items())
    config = BrokerConfig.load(properties=read_properties(save("# f\u00fcr Kafka\n" + "\n".join(lines) + "\n")))
    assert login_modules(config.of_listener("SASL_SSL").of("PLAIN"), {}) == USERS
    assert subjects(read_identity(settings_of(config, "SASL_SSL"))) == ["CN=member"]


def test_a_latin_1_comment_does_not_change_a_password_in_utf_8(tmp_path):
    (tmp_path / "file").write_bytes(b"// f\xfcr\n" + f"A {{ {MODULE} }};".encode())
    assert read_jaas_file(str(tmp_path / "file"), {}) == {"A": USERS}


@pytest.mark.parametrize("line_end", [" ", "", "\\n", "\\r\\n"])
def test_pem_on_one_line(line_end):
    text = PEM.replace("\n", line_end)
    assert subjects(identity(keystore_key=text, keystore_certificate_chain=text)) == ["CN=member"]


@pytest.mark.parametrize("form", [PrivateFormat.PKCS8, PrivateFormat.TraditionalOpenSSL])
@pytest.mark.parametrize("line_end", ["\n", " "])
def test_encrypted_keys(form, line_end):
    key = identity(keystore_location=STORES / "member.pem").key
    text = key.private_bytes(Encoding.PEM, form, BestAvailableEncryption(b"word")).decode().replace("\n", line_end)
    settings = {"keystore_key": text, "keystore_certificate_chain": CERTIFICATE}
    assert subjects(identity(**settings, key_password="word")) == ["CN=member"]
    for password, reason in (("", r"ssl\.key\.password is not set"), ("other", r"ssl\.key\.password does not open")):
        with pytest.raises(ConfigError, match=reason):
            identity(**settings, key_password=password)


@pytest.mark.parametrize(
    ("key", "chain", "reason"),
    [
        (KEY, OTHER, "no certificate belongs to the private key"),
        (KEY, OTHER + CERTIFICATE, "must be the first, not number 2"),
        (KEY, KEY, "no line BEGIN CERTIFICATE"),
        (KEY, CERTIFICATE[:200] + OTHER, "the line END CERTIFICATE is missing"),
        (KEY, CERTIFICATE[:100] + CERTIFICATE[165:], "a certificate is damaged"),
        (CERTIFICATE, CERTIFICATE, "no line BEGIN PRIVATE KEY"),
        (KEY[:40] + "?" + KEY[41:], CERTIFICATE, "not in base64"),
        (KEY[:40] + KEY[48:], CERTIFICATE, "the private key is damaged"),
    ],
    ids=range(8),
)
def test_the_cause_of_unusable_pem_is_named(key, chain, reason):
    with pytest.raises(ConfigError, match=reason) as caught:
        identity(keystore_key=key, keystore_certificate_chain=chain)
    assert not any(line[:12] in str(caught.value) for line in KEY.splitlines()[1:-1])


@pytest.mark.parametrize(
    ("file", "kind", "password", "reason"),
    [
        ("member.pem", "JKS", "store-word", "requires ssl.keystore.type=PEM"),
        ("both.p12", "PEM", "", "not PEM text"),
        ("both.p12", "PKCS12", "hunter2", "the password is wrong"),
        ("both.p12", "PKCS12", "", "the password is not set"),
        ("both.jceks", "JCEKS", "hunter2", "the password is wrong"),
        ("rc2.p12", "PKCS12", "store-word", "no private key"),
        ("README.md", "JKS", "hunter2", "not of the type JKS, JCEKS or PKCS12"),
    ],
)
def test_the_cause_of_an_unusable_store_is_named(file, kind, password, reason):
    with pytest.raises(ConfigError, match=reason) as caught:
        identity(keystore_location=STORES / file, keystore_type=kind, keystore_password=password)
    assert "hunter2" not in str(caught.value)


@pytest.mark.parametrize("file", ["both.p12", "open.p12", "rc2-128.pem"])
def test_a_damaged_store_causes_no_other_error(file, tmp_path):
    data, refused = (STORES / file).read_bytes(), 0
    store = "ssl.keystore" if file.endswith(".pem") else "ssl.truststore"
    settings = {f"{store}.location": str(tmp_path / file), f"{store}.type": "PEM" if file.endswith(".pem") else "JKS"}
    for position in range(0, len(data), 7):
        (tmp_path / file).write_bytes(data[:position] + bytes([data[position] ^ 2]) + data[position + 1 :])
        try:
            named = settings_of_client({**settings, "ssl.key.password": "store-word"})
            read_trusted(named)
            read_identity(named)
        except ConfigError:
            refused += 1
    assert refused > 3


def test_a_trust_store_with_an_empty_password():
    settings = {"ssl.truststore.location": str(STORES / "no-password.p12"), "ssl.truststore.password": ""}
    assert len(read_trusted(settings_of_client(settings))) == 1


def test_the_log_says_why_nothing_is_trusted(caplog):
    settings = {"ssl.truststore.location": str(STORES / "unmarked.p12"), "ssl.truststore.password": "store-word"}
    assert client_context(settings_of_client(settings)).get_ca_certs() == []
    assert "keytool -importcert" in caplog.text


def test_unusable_key_sets(tmp_path, caplog):
    issuer = Issuer("url", (tmp_path / "keys.json").as_uri(), {}, {})
    for text, reason in (('{"keys": [],}', "not JSON.*line 1"), ('{"kty": "RSA"}', "not a key set")):
        (tmp_path / "keys.json").write_text(text)
        with pytest.raises(ValueError, match=reason):
            read_keys(issuer)
    (tmp_path / "keys.json").write_text('{"keys": [{"kty": "rsa"}, {"kty": "RSA"}]}')
    assert read_keys(issuer) == [{"kty": "RSA"}]
    assert "key 1" in caplog.text
    with pytest.raises(ConfigError, match=r"allowed\.urls"):
        Issuer("url", issuer.url, {}, {"org.apache.kafka.sasl.oauthbearer.allowed.urls": "file:/other"})
