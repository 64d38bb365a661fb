"""A certificate authority for tests, with certificates for a broker and for clients."""

from __future__ import annotations

import datetime
import ipaddress
import os
import socket
from pathlib import Path
from typing import Any, Final

from klamm.presets.secure_folder import refuse_foreign, write_private
from klamm.runtime.clock import StoppedClock
from klamm.system.text_files import read_limited
from klamm.tuples import NamedTuple

STORE_PASSWORD: Final = "changeit"
_STORE_ROUNDS: Final = 2048
_VALID_FOR: Final = datetime.timedelta(days=365)
_EXPIRED_FOR: Final = datetime.timedelta(hours=-12)
"""The remaining validity of an expired certificate. A client whose clock is somewhat behind must reject it too."""
_AUTHORITY: Final = "klamm test CA"
_AUTHORITY_KEY: Final = "klamm-ca.key"
_HOSTS: Final = ("localhost", "127.0.0.1", "::1", "klamm", "kafka", "broker", "host.docker.internal")
"""The host names in every broker certificate: localhost, and names that are common in container networks."""


class CertificateFiles(NamedTuple):
    """The paths of the PEM files, and of the PKCS #12 stores for Java, whose password is STORE_PASSWORD."""

    authority: Path
    server: Path
    client: Path
    client_key: Path
    trust_store: Path
    client_store: Path

    @classmethod
    def of(cls, folder: Path) -> CertificateFiles:
        names = "ca.pem", "server.pem", "client.pem", "client.key", "truststore.p12", "client.p12"
        return cls(*(folder / name for name in names))


class RotatedCertificate(NamedTuple):
    """A broker certificate. `pem` has its private key too."""

    pem: str
    serial_number: int
    not_after: datetime.datetime


def certificates(
    folder: Path, host: str, user: str, *others: str, keeps_authority_key: bool = False
) -> CertificateFiles:
    """Return the certificate files in `folder`, creating them if they are missing, expired or not valid for `host`.

    `user` is the name in the client certificate. Each name in `others` gets a file NAME.pem with a key and a
    certificate. Raises ConfigError if that would overwrite a file that klamm did not create.

    Whoever has the CA's key can issue certificates that the clients trust. So it is stored only with
    `keeps_authority_key`, for `rotated_certificate`.
    """
    hosts = {name for name in (*_HOSTS, host, socket.gethostname()) if name.isascii()}
    files = CertificateFiles.of(folder)
    if not all(path.exists() for path in files) or not _is_valid(files.server, hosts):
        refuse_foreign(path for path in files if path.exists() and not _is_klamms(path, files))
        more = [folder / f"{name}.pem" for name in others]
        writable = [path for path in more if not path.exists() or _is_klamms(path, files)]
        key_file = folder / _AUTHORITY_KEY
        may_write_key = not os.path.lexists(key_file) or _stored_authority(files) is not None
        authority_key = _create(files, sorted(hosts), user, writable)
        if may_write_key and keeps_authority_key:
            write_private(key_file, _pem(authority_key))
        elif may_write_key:
            key_file.unlink(missing_ok=True)  # it belongs to the CA that has just been replaced
    return files


def rotated_certificate(files: CertificateFiles, *, is_expired: bool) -> RotatedCertificate:
    """Issue another broker certificate for the same hosts, without storing it. Raises ValueError."""
    from cryptography import x509
    from cryptography.hazmat.primitives.serialization import Encoding

    authority, earlier = _stored_authority(files), _issued_by_klamm(files.server)
    if authority is None or not earlier:
        raise ValueError(
            f"{files.authority.parent} lacks the key of its CA, which klamm stores only if the cluster has controls. "
            f"Delete {files.server.name} there and restart: the cluster then gets a new CA"
        )
    names = earlier[0].extensions.get_extension_for_class(x509.SubjectAlternativeName).value
    hosts = [str(name.value) for name in names]
    key, certificate = _certificate("localhost", authority, hosts, _EXPIRED_FOR if is_expired else _VALID_FOR)
    pem = _pem(key) + certificate.public_bytes(Encoding.PEM)
    return RotatedCertificate(pem.decode(), certificate.serial_number, certificate.not_valid_after_utc)


def _stored_authority(files: CertificateFiles) -> tuple[Any, Any] | None:
    """Return the key and certificate of klamm's CA, or None if one is missing or they do not belong together."""
    from cryptography.exceptions import UnsupportedAlgorithm
    from cryptography.hazmat.primitives.serialization import load_pem_private_key

    try:
        key = load_pem_private_key(read_limited(files.authority.with_name(_AUTHORITY_KEY)), None)
    except (OSError, ValueError, TypeError, UnsupportedAlgorithm):
        return None
    for certificate in _issued_by_klamm(files.authority):
        if certificate.public_key() == key.public_key():
            return key, certificate
    return None


def _is_klamms(path: Path, files: CertificateFiles) -> bool:
    """Return whether klamm may overwrite a file.

    It may if the file is empty, or has only certificates from klamm's CA or the key of such a certificate.
    """
    from cryptography.exceptions import UnsupportedAlgorithm
    from cryptography.hazmat.primitives.serialization import load_pem_private_key

    if not path.stat().st_size:
        return True
    if path != files.client_key:
        return bool(_issued_by_klamm(path))
    try:
        key = load_pem_private_key(read_limited(path), None).public_key()
    except (ValueError, TypeError, UnsupportedAlgorithm):
        return False
    return any(
        key == each.public_key() for other in (files.client, files.client_store) for each in _issued_by_klamm(other)
    )


def _issued_by_klamm(path: Path) -> list[Any]:
    """Return a file's certificates, or [] if the file is missing or any of them is from another CA."""
    from cryptography import x509
    from cryptography.hazmat.primitives.serialization import pkcs12

    try:
        if path.suffix == ".p12":
            store = pkcs12.load_pkcs12(read_limited(path), STORE_PASSWORD.encode())
            issued = [entry.certificate for entry in (store.cert, *store.additional_certs) if entry is not None]
        else:
            issued = x509.load_pem_x509_certificates(read_limited(path))
    except (ValueError, FileNotFoundError):
        return []
    return issued if all(each.issuer.rfc4514_string() == f"CN={_AUTHORITY}" for each in issued) else []


def _is_valid(path: Path, hosts: set[str]) -> bool:
    """Return whether the broker certificate is unexpired and valid for all `hosts`."""
    from cryptography import x509

    try:
        certificate = x509.load_pem_x509_certificate(read_limited(path))
        names = certificate.extensions.get_extension_for_class(x509.SubjectAlternativeName).value
    except (ValueError, x509.ExtensionNotFound):
        return False
    ends_at = certificate.not_valid_after_utc
    return _now() < ends_at and all(_host(host) in names for host in hosts)


def _now() -> datetime.datetime:
    """Return the real time, even if a test has frozen `datetime`.

    This is needed because OpenSSL checks certificates against the real time.
    """
    return datetime.datetime.fromtimestamp(StoppedClock().time_ms() // 1000, datetime.UTC)


def _create(files: CertificateFiles, hosts: list[str], user: str, others: list[Path]) -> Any:
    """Write a new CA and its certificates, and return the CA's key."""
    from cryptography.hazmat.primitives.serialization import Encoding, pkcs12

    from klamm.presets.trust_store import java_trust_store

    authority_key, authority = _certificate(_AUTHORITY, None, [])
    server_key, server = _certificate("localhost", (authority_key, authority), hosts)
    client_key, client = _certificate(user, (authority_key, authority), [])
    encryption = _store_encryption()
    trust_store = java_trust_store(authority.public_bytes(Encoding.DER), "klamm-test-ca", STORE_PASSWORD, _STORE_ROUNDS)
    client_store = pkcs12.serialize_key_and_certificates(b"client", client_key, client, [authority], encryption)
    contents = {
        files.authority: authority.public_bytes(Encoding.PEM),
        files.server: _pem(server_key) + server.public_bytes(Encoding.PEM),
        files.client: client.public_bytes(Encoding.PEM),
        files.client_key: _pem(client_key),
        files.trust_store: trust_store,
        files.client_store: client_store,
    }
    for path in others:
        key, certificate = _certificate(path.stem, (authority_key, authority), [])
        contents[path] = _pem(key) + certificate.public_bytes(Encoding.PEM)
    for path, content in contents.items():
        write_private(path, content)
    for path in (files.authority, files.client, files.trust_store):  # these contain no private key
        path.chmod(0o644)
    return authority_key


def _store_encryption() -> Any:
    """Return the usual encryption of a PKCS12 store, with fewer rounds because its password is no secret."""
    from cryptography.hazmat.primitives.hashes import SHA256
    from cryptography.hazmat.primitives.serialization import PrivateFormat, pkcs12

    builder = PrivateFormat.PKCS12.encryption_builder().kdf_rounds(_STORE_ROUNDS).hmac_hash(SHA256())
    return builder.key_cert_algorithm(pkcs12.PBES.PBESv2SHA256AndAES256CBC).build(STORE_PASSWORD.encode())


def _certificate(
    name: str, issuer: tuple[Any, Any] | None, hosts: list[str], valid_for: datetime.timedelta = _VALID_FOR
) -> tuple[Any, Any]:
    """Generate a key and its certificate. Without an `issuer`, it is a self-signed CA certificate."""
    from cryptography import x509
    from cryptography.hazmat.primitives import hashes
    from cryptography.hazmat.primitives.asymmetric import ec

    key = ec.generate_private_key(ec.SECP256R1())
    is_authority = issuer is None
    subject = x509.Name([x509.NameAttribute(x509.NameOID.COMMON_NAME, name)])
    signing_key, issuer_name = key, subject
    if issuer is not None:
        signing_key, issuer_certificate = issuer
        issuer_name = issuer_certificate.subject
    now = _now()
    builder = (
        x509.CertificateBuilder()
        .subject_name(subject)
        .issuer_name(issuer_name)
        .public_key(key.public_key())
        .serial_number(x509.random_serial_number())
        .not_valid_before(now - datetime.timedelta(days=1))
        .not_valid_after(now + valid_for)
        .add_extension(x509.BasicConstraints(ca=is_authority, path_length=None), critical=True)
        # Strict clients, such as Python 3.13, reject certificates without these extensions.
        .add_extension(x509.SubjectKeyIdentifier.from_public_key(key.public_key()), critical=False)
        .add_extension(x509.AuthorityKeyIdentifier.from_issuer_public_key(signing_key.public_key()), critical=False)
        .add_extension(
            x509.KeyUsage(
                digital_signature=True,
                content_commitment=False,
                key_encipherment=False,
                data_encipherment=False,
                key_agreement=False,
                key_cert_sign=is_authority,
                crl_sign=is_authority,
                encipher_only=False,
                decipher_only=False,
            ),
            critical=True,
        )
    )
    if hosts:
        names = [_host(host) for host in hosts]
        builder = builder.add_extension(x509.SubjectAlternativeName(names), critical=False)
    return key, builder.sign(signing_key, hashes.SHA256())


def _host(host: str) -> Any:
    from cryptography import x509

    try:
        return x509.IPAddress(ipaddress.ip_address(host))
    except ValueError:
        return x509.DNSName(host)


def _pem(key: Any) -> bytes:
    from cryptography.hazmat.primitives.serialization import Encoding, NoEncryption, PrivateFormat

    return bytes(key.private_bytes(Encoding.PEM, PrivateFormat.PKCS8, NoEncryption()))
