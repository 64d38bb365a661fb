"""Which key usages a client's certificate and its CAs may have. The expected results are those of Java 17."""

import datetime
import ssl
from contextlib import suppress

import pytest
from cryptography import x509
from cryptography.hazmat.primitives import hashes
from cryptography.hazmat.primitives.asymmetric import ec
from cryptography.hazmat.primitives.serialization import Encoding, NoEncryption, PrivateFormat
from cryptography.x509.oid import ExtendedKeyUsageOID

from klamm.server.security.tls.context import Stores
from klamm.server.security.tls.stores import KeyWithChain, settings_of_client

SERVER = x509.ExtendedKeyUsage([ExtendedKeyUsageOID.SERVER_AUTH])
CLIENT = x509.ExtendedKeyUsage([ExtendedKeyUsageOID.CLIENT_AUTH])
CA = x509.BasicConstraints(ca=True, path_length=None)
AGREEMENT = x509.KeyUsage(False, False, False, False, True, False, False, False, False)
SIGNATURE = x509.KeyUsage(True, False, False, False, False, False, False, False, False)
ODD = x509.UnrecognizedExtension(x509.OID_SUBJECT_DIRECTORY_ATTRIBUTES, b"not DER")

CASES = {  # the extensions of each certificate from the root to the client, which one is trusted, and the result
    "a CA for servers": ([[CA, SERVER], [CLIENT]], 0, True),
    "a CA for servers, and a client without usages": ([[CA, SERVER], []], 0, True),
    "a root for servers": ([[CA, SERVER], [CA], [CLIENT]], 0, True),
    "a trusted intermediate for servers": ([[CA], [CA, SERVER], [CLIENT]], 1, True),
    "a trusted CA as the client": ([[CA, CLIENT]], 0, True),
    "a server's certificate": ([[CA, SERVER], [SERVER]], 0, False),
    "a trusted server's certificate": ([[SERVER]], 0, True),
    "a trusted CA for servers as the client": ([[CA, SERVER]], 0, True),
    "a key that must not sign": ([[CA], [CLIENT, AGREEMENT]], 0, False),
    "a client with a malformed extension that is not critical": ([[CA], [CLIENT, SIGNATURE, ODD]], 0, True),
    "a CA for servers with such an extension": ([[CA, SERVER, ODD], [CLIENT]], 0, True),
    "an issuer that is no CA": ([[SERVER], [CLIENT]], 0, False),
    "an intermediate that is no CA": ([[CA, SERVER], [CLIENT], [CLIENT]], 0, False),
    "an intermediate that must not sign certificates": ([[CA, SERVER], [CA, SIGNATURE], [CLIENT]], 0, False),
}


def issue(levels):
    """Return the last certificate's key, and the certificates from the root on."""
    now, chain, signer = datetime.datetime.now(datetime.UTC), [], None
    for number, extensions in enumerate(levels):
        key, name = ec.generate_private_key(ec.SECP256R1()), x509.Name.from_rfc4514_string(f"CN=level {number}")
        builder = x509.CertificateBuilder(
            chain[-1].subject if chain else name, name, key.public_key(), x509.random_serial_number(),
            now - datetime.timedelta(hours=1), now + datetime.timedelta(hours=1),
        )  # fmt: skip
        for extension in extensions:
            builder = builder.add_extension(extension, critical=extension is CA)
        chain.append(builder.sign(signer or key, hashes.SHA256()))
        signer = key
    return key, chain


def is_accepted(server, client):
    to_server, to_client = ssl.MemoryBIO(), ssl.MemoryBIO()
    asking, serving = client.wrap_bio(to_client, to_server), server.wrap_bio(to_server, to_client, server_side=True)
    for _ in range(3):
        with suppress(ssl.SSLWantReadError):
            asking.do_handshake()
        try:
            serving.do_handshake()
        except ssl.SSLWantReadError:
            continue
        except ssl.SSLError:
            return False
        return True
    raise AssertionError("the handshake has not ended")


@pytest.mark.parametrize("name", CASES)
def test_a_client_certificate(name, tmp_path):
    levels, trusted, expected = CASES[name]
    key, chain = issue(levels)
    settings = settings_of_client({"ssl.client.auth": "required"})
    identity = KeyWithChain(*issue([[SERVER]]))
    server = Stores(settings, identity, [chain[trusted].public_bytes(Encoding.DER)]).server_context()
    client = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    client.check_hostname, client.verify_mode = False, ssl.CERT_NONE
    pems = [each.public_bytes(Encoding.PEM) for each in reversed(chain)]
    (tmp_path / "client.pem").write_bytes(
        b"".join([key.private_bytes(Encoding.PEM, PrivateFormat.PKCS8, NoEncryption()), *pems])
    )
    client.load_cert_chain(tmp_path / "client.pem")
    assert is_accepted(server, client) == expected
