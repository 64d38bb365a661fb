"""Certificates, key sets and tokens for the tests of restrictions, and a client that logs in with them."""

from __future__ import annotations

import datetime
import ipaddress
import json
import ssl
import time
from base64 import urlsafe_b64encode
from collections.abc import Mapping
from pathlib import Path
from types import MappingProxyType
from typing import Any, Final, NamedTuple

import jwt
from asn1crypto.x509 import Certificate
from cryptography import x509
from cryptography.hazmat.primitives import hashes
from cryptography.hazmat.primitives.asymmetric import ec, padding, rsa
from cryptography.hazmat.primitives.serialization import Encoding, NoEncryption, PrivateFormat

from compat.harness.access import Access, connect
from klamm.client.wire_client import WireClient
from klamm.kproto.messages.create_delegation_token import CreateDelegationTokenRequest, CreateDelegationTokenResponse
from klamm.kproto.messages.create_topics import CreateTopicsRequest, CreateTopicsResponse
from klamm.kproto.messages.sasl_authenticate import SaslAuthenticateRequest, SaslAuthenticateResponse
from klamm.kproto.messages.sasl_handshake import SaslHandshakeRequest, SaslHandshakeResponse
from klamm.server.security.tls.context import client_context
from klamm.server.security.tls.stores import settings_of_client

STORES: Final = Path(__file__).with_name("stores")
REFUSED: Final = "refused"
_NOTHING: Final[Mapping[str, Any]] = MappingProxyType({})


class Client(NamedTuple):
    """By default it passes every restriction. A claim or a part of the header that is None is left out."""

    certificate: str = "app.pem"
    tls: Mapping[str, str] = _NOTHING
    """Settings of a Kafka client."""
    mechanism: str = ""
    """Empty for that of the listener."""
    user: str = "app"
    password: str = "secret"
    key: str = "first"
    """The key that signs its token, empty for an unsecured one."""
    header: Mapping[str, Any] = _NOTHING
    claims: Mapping[str, Any] = _NOTHING
    """Times are relative to now."""
    pause_s: float = 0
    """The time between its login and its request."""
    topic: str = ""
    """It counts as served only if it may create this topic."""


class Credentials:
    """Writes its files into a folder."""

    def __init__(self, folder: Path) -> None:
        self.folder = folder
        self._keys: dict[str, Any] = {name: rsa.generate_private_key(65537, 2048) for name in ("first", "second")}
        self._keys |= {"short": rsa.generate_private_key(65537, 1024), "curve": ec.generate_private_key(ec.SECP256R1())}
        self._signers: dict[str, tuple[Any, x509.Name]] = {}
        self.certificate("ca", "CN=ca", by="ca", key=self._keys["first"])
        self.certificate("other-ca", "CN=other-ca", by="other-ca")
        for name, subject, by in (
            ("broker", "CN=broker", "ca"),
            ("app", "CN=app,O=Good", "ca"),
            ("guest", "CN=guest,O=Bad", "ca"),
            ("umlaut", "CN=m\u00fcller,O=Good", "ca"),
            ("stranger", "CN=stranger,O=Good", "other-ca"),
        ):
            self.certificate(name, subject, by)
        self.certificate("sha1", "CN=sha1", digest=hashes.SHA1())
        self.certificate("md5", "CN=md5", digest=hashes.MD5())
        self.certificate("rsa1024", "CN=rsa1024", key=self._keys["short"])
        self.certificate("expired", "CN=expired", days=-1)
        authorities = (folder / "ca.crt", folder / "other-ca.crt", STORES / "neighbours.crt")
        (folder / "all.crt").write_text("".join(path.read_text() for path in authorities))
        keys = [self._public(name) for name in self._keys] + [self._public("first", kid="secrets", use="enc")]
        (folder / "all.json").write_text(json.dumps({"keys": keys}))
        (folder / "first.json").write_text(json.dumps({"keys": keys[:1]}))

    def certificate(
        self,
        name: str,
        subject: str,
        by: str = "ca",
        *,
        key: Any = None,
        digest: hashes.HashAlgorithm | None = None,
        days: int = 30,
        host: str = "127.0.0.1",
    ) -> Path:
        """Write NAME.crt, and return NAME.pem, which also has the key."""
        key = key or ec.generate_private_key(ec.SECP256R1())
        self._signers[name] = key, x509.Name.from_rfc4514_string(subject)
        (signing_key, issuer), now = self._signers[by], datetime.datetime.now(datetime.UTC)
        times = now - datetime.timedelta(days=2), now + datetime.timedelta(days=days)
        built = (
            x509.CertificateBuilder(issuer, self._signers[name][1], key.public_key(), len(self._signers), *times)
            .add_extension(x509.BasicConstraints(ca=by == name, path_length=None), critical=True)
            .add_extension(x509.SubjectAlternativeName([x509.IPAddress(ipaddress.ip_address(host))]), critical=False)
            .sign(signing_key, hashes.SHA256())
        )
        signed = Certificate.load(built.public_bytes(Encoding.DER))
        if digest is not None:  # the builder refuses old ones
            content = signed["tbs_certificate"]
            content["signature"] = signed["signature_algorithm"] = {"algorithm": f"{digest.name}_rsa"}
            signed["signature_value"] = signing_key.sign(content.dump(), padding.PKCS1v15(), digest)
        text = ssl.DER_cert_to_PEM_cert(signed.dump())
        (self.folder / f"{name}.crt").write_text(text)
        path = self.folder / f"{name}.pem"
        path.write_text(key.private_bytes(Encoding.PEM, PrivateFormat.PKCS8, NoEncryption()).decode() + text)
        return path

    def _public(self, name: str, **more: str) -> dict[str, Any]:
        algorithm = jwt.get_algorithm_by_name("ES256" if name == "curve" else "RS256")
        return {
            **json.loads(algorithm.to_jwk(self._keys[name].public_key())),
            "kid": name,
            "key_ops": ["verify"],
            **more,
        }

    def token(self, client: Client) -> str:
        algorithm = {"": "none", "curve": "ES256"}.get(client.key, "RS256")
        header = {"alg": algorithm, "kid": client.key, **client.header}
        claims: dict[str, Any] = {"sub": "app", "azp": "app", "iss": "idp", "aud": "kafka", "scope": ["read"]}
        claims |= {"iat": -5, "exp": 600, **client.claims}
        claims |= {name: int(time.time()) + claims[name] for name in ("iat", "exp", "nbf") if claims.get(name)}
        parts = ({name: value for name, value in part.items() if value is not None} for part in (header, claims))
        signed = ".".join(_base64(json.dumps(part).encode()) for part in parts)
        signature = jwt.get_algorithm_by_name(algorithm).sign(signed.encode(), self._keys.get(client.key))
        return f"{signed}.{_base64(signature)}"

    def context(self, client: Client) -> ssl.SSLContext:
        settings = {"ssl.truststore.type": "PEM", "ssl.truststore.location": str(self.folder / "all.crt")}
        if client.certificate:
            settings |= {"ssl.keystore.type": "PEM", "ssl.keystore.location": str(self.folder / client.certificate)}
        settings |= {name: value.replace("@DIR@", str(self.folder)) for name, value in client.tls.items()}
        return client_context(settings_of_client(settings))

    def name_of(self, client: Client, port: int, protocol: str, mechanism: str = "") -> str:
        """The user that a broker with delegation tokens takes the client for, or REFUSED."""
        tls, mechanism = self.context(client) if protocol.endswith("SSL") else None, client.mechanism or mechanism
        access = Access(tls, "" if mechanism == "OAUTHBEARER" else mechanism, client.user, client.password)
        try:
            with connect(f"127.0.0.1:{port}", 20, "test", access) as wire:
                if mechanism == "OAUTHBEARER":
                    _send_token(wire, self.token(client))
                time.sleep(client.pause_s)
                if client.topic and not _may_create(wire, client.topic):
                    return REFUSED
                request = CreateDelegationTokenRequest(renewers=[], max_lifetime_ms=-1)
                return wire.ask(request, 1, CreateDelegationTokenResponse).principal_name
        except (ConnectionRefusedError, TimeoutError):
            raise
        except OSError:
            return REFUSED


def _base64(data: bytes) -> str:
    return urlsafe_b64encode(data).decode().rstrip("=")


def _send_token(wire: WireClient, token: str) -> None:
    """Raises PermissionError if it is refused."""
    assert not wire.ask(SaslHandshakeRequest(mechanism="OAUTHBEARER"), 1, SaslHandshakeResponse).error_code
    request = SaslAuthenticateRequest(auth_bytes=f"n,,\x01auth=Bearer {token}\x01\x01".encode())
    response = wire.ask(request, 1, SaslAuthenticateResponse)
    if response.error_code or response.auth_bytes:
        raise PermissionError(response.error_message)


def _may_create(wire: WireClient, topic: str) -> bool:
    row = CreateTopicsRequest.CreatableTopic(
        name=topic, num_partitions=1, replication_factor=1, assignments=[], configs=[]
    )
    request = CreateTopicsRequest(topics=[row], timeout_ms=10_000, validate_only=True)
    return not wire.ask(request, 7, CreateTopicsResponse).topics[0].error_code
