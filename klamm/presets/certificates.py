"""A certificate authority for tests, with certificates for a broker and for clients.

Clients keep copies of the CA's certificate and of their own. So klamm stores the CA's key, and issues only the
certificates that are missing, expired or lack a host name. A new CA is the last resort, and comes with a warning.

A stored folder may lack the CA's key. Such a CA stays for as long as its certificates are usable.
"""

from __future__ import annotations

import datetime
import ipaddress
import logging
import os
import socket
from collections.abc import Sequence
from pathlib import Path
from typing import Any, Final

from klamm.kproto.request import LOOPBACK
from klamm.presets.secure_folder import (
    move_secret,
    prepare_folder,
    refuse_foreign,
    refuse_showing_to_git,
    secret_path,
    write_private,
)
from klamm.runtime.clock import StoppedClock
from klamm.server.config.sources.client_listener import advertised_host
from klamm.system.file_locks import locked
from klamm.system.text_files import read_limited
from klamm.tuples import NamedTuple

log = logging.getLogger(__name__)

STORE_PASSWORD: Final = "changeit"
_STORE_ROUNDS: Final = 2048
_VALID_FOR: Final = datetime.timedelta(days=365)
_AUTHORITY_VALID_FOR: Final = datetime.timedelta(days=3650)
_EXPIRED_FOR: Final = datetime.timedelta(hours=-12)
"""The remaining validity of an expired certificate. A client whose clock is somewhat behind must reject it too."""
_AUTHORITY: Final = "klamm test CA"
_AUTHORITY_KEY: Final = "klamm-ca.key"
_SERVER: Final = "server.pem"
_LOCK: Final = "klamm-ca.lock"
_HOSTS: Final = ("localhost", "127.0.0.1", "::1", "klamm", "kafka", "broker", "host.docker.internal")
"""The host names in every broker certificate: localhost, and names that are common in container networks."""
_HOSTS_MAX: Final = 100
"""A broker certificate keeps its earlier names, for other nodes that share it. Each new container adds one."""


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
        for_clients = "client.pem", "client.key", "truststore.p12", "client.p12"
        return cls(folder / "ca.pem", secret_path(folder, _SERVER), *(folder / name for name in for_clients))

    @property
    def authority_key(self) -> Path:
        return secret_path(self.authority.parent, _AUTHORITY_KEY)


class RotatedCertificate(NamedTuple):
    """A broker certificate. `pem` has its private key too."""

    pem: str
    serial_number: int
    not_after: datetime.datetime


class _Pair(NamedTuple):
    """A certificate and its private key. The key of a CA is None if it is not stored."""

    key: Any
    certificate: Any


class _Renewal(NamedTuple):
    contents: dict[Path, bytes]
    """The files to write. They are in an order in which the next startup can continue after a crash."""
    replacement_cause: str = ""
    """Why the CA is replaced, or "" if it stays or is the first one."""
    is_optional: bool = False
    """Whether a broker and its client work without the renewal, because it only adds further names or users."""


def certificates(folder: Path, host: str, user: str, *others: str) -> CertificateFiles:
    """Return the certificate files in `folder`, renewing those that are missing, expired or not valid for `host`.

    `user` is the name in the client certificate. Each name in `others` gets a file NAME.pem with a key and a
    certificate. Raises ConfigError if that would overwrite a file that klamm did not create.
    """
    files = CertificateFiles.of(folder)
    # The first check takes no lock, because the folder may be read-only or the user's own.
    planned = _renewal(files, host, user, others) if any(path.exists() for path in files) else None
    refuse_showing_to_git(
        folder, planned.contents if planned else [*files, *(folder / f"{each}.pem" for each in others)]
    )
    for name in (_AUTHORITY_KEY, _SERVER):
        if _issued_by_klamm(folder / name):
            # The settings that a hand-over has written for Kafka's nodes name the broker's certificate.
            move_secret(folder, name, leaves_link=name == _SERVER)
    files = CertificateFiles.of(folder)
    if planned is None or planned.contents:
        try:
            _renew(files, host, user, others)
        except OSError as error:
            if planned is None or not planned.is_optional:
                raise
            names = ", ".join(path.name for path in planned.contents)
            log.warning("using the certificates in %s as they are, because writing %s failed: %s", folder, names, error)
            return files
    if host not in LOOPBACK:
        _warn_of_lacking_machine_name(files)
    return files


def _renew(files: CertificateFiles, host: str, user: str, others: Sequence[str]) -> None:
    folder = files.authority.parent
    prepare_folder(folder)
    folder.mkdir(parents=True, exist_ok=True)  # to report why that has failed
    with locked(folder / _LOCK):
        renewal = _renewal(files, host, user, others)  # another node may have renewed the files in the meantime
        for path, content in renewal.contents.items():
            write_private(path, content)
            if path in (files.authority, files.client, files.trust_store):  # these contain no private key
                path.chmod(0o644)
    if renewal.replacement_cause:
        log.warning(
            "replaced the CA in %s, because %s. Give clients the new %s or %s, and with mtls their new certificates. "
            "Restart other nodes that use this directory",
            folder,
            renewal.replacement_cause,
            files.authority.name,
            files.trust_store.name,
        )


def _warn_of_lacking_machine_name(files: CertificateFiles) -> None:
    """Warn if other machines cannot use this machine's name, which klamm adds only if it has the CA's key."""
    for name in _names([socket.gethostname()]):
        if _issued_by_klamm(files.server) and name not in _hosts_in(files.server):
            log.warning(
                "%s is not valid for this machine's name %s, and klamm cannot add it without the CA's key in %s. If "
                "clients connect by that name, delete the certificate and restart: the cluster then gets a new CA",
                files.server,
                name,
                _AUTHORITY_KEY,
            )


def rotated_certificate(files: CertificateFiles, *, is_expired: bool) -> RotatedCertificate:
    """Issue another broker certificate for the same hosts, without storing it. Raises ValueError."""
    authority = _stored_authority(files)
    if authority is None or authority.key is None or not _issued_by_klamm(files.server):
        raise ValueError(
            f"{files.authority.parent} lacks {_AUTHORITY_KEY}, the key of its CA. "
            f"Delete {files.server} and restart: the cluster then gets a new CA"
        )
    issued = _certificate("localhost", authority, _hosts_in(files.server), _EXPIRED_FOR if is_expired else _VALID_FOR)
    certificate = issued.certificate
    return RotatedCertificate(_pair_pem(issued).decode(), certificate.serial_number, certificate.not_valid_after_utc)


# -- deciding what to renew --


def _renewal(files: CertificateFiles, host: str, user: str, others: Sequence[str]) -> _Renewal:
    """Return the files that have to be written. Raises ConfigError.

    Only `host` is worth a new CA. The other names, such as the machine's, are added if the CA's key is there.
    """
    stored_hosts = _hosts_in(files.server)
    needed = _names([advertised_host(host)])
    lacking = [name for name in needed if name not in stored_hosts]
    if foreign := [path for path in files if path.exists() and not _is_klamms(path, files)]:
        if lacking or not all(path.exists() for path in files):
            for path in foreign:
                read_limited(path)  # if the file is unreadable, that is the cause, and it may well be klamm's
            refuse_foreign(foreign)
        return _Renewal({})
    wanted = _names([*_HOSTS, host, socket.gethostname()])
    hosts = _names([*wanted, *stored_hosts])[:_HOSTS_MAX]
    authority = _stored_authority(files)
    cause = _replacement_cause(files, authority, lacking)
    contents = {}
    if authority is None or cause:
        key_file = files.authority_key
        is_own_key = bool(_issued_by_klamm(key_file)) or (authority is not None and authority.key is not None)
        authority = _certificate(_AUTHORITY, None, [], _AUTHORITY_VALID_FOR)
        if is_own_key or not os.path.lexists(key_file):
            contents[key_file] = _pair_pem(authority)  # the certificate marks the file as klamm's, even after a crash
        contents[files.authority] = _certificate_pem(authority)
    contents |= _client_files(files, authority, user)
    is_optional = not contents and not lacking and _is_current(files.server, authority)
    if authority.key is not None:
        for path in (files.authority.with_name(f"{name}.pem") for name in others):
            if not _is_current(path, authority) and (not path.exists() or _is_klamms(path, files)):
                contents[path] = _pair_pem(_certificate(path.stem, authority, []))
        if not _is_current(files.server, authority) or not set(wanted) <= set(stored_hosts):
            contents[files.server] = _pair_pem(_certificate("localhost", authority, hosts))
    return _Renewal(contents, cause, is_optional)


def _replacement_cause(files: CertificateFiles, authority: _Pair | None, lacking_hosts: list[str]) -> str:
    """Return why the CA cannot stay, or "" if it can or if there has been none."""
    if authority is None:
        return f"{files.authority.name} is missing" if any(_issued_by_klamm(path) for path in files) else ""
    if _has_expired(authority.certificate):
        return "it has expired"
    if authority.key is not None:
        return ""
    if not _is_current(files.server, authority):
        problem = f"{files.server.name} is missing or no longer valid"
    elif lacking_hosts:
        problem = f"{files.server.name} is not valid for {', '.join(lacking_hosts)}"
    elif _stored_client(files, authority) is None:
        problem = "the client certificate is missing, has expired or lacks its key"
    else:
        return ""
    return f"{problem}, and the old CA's key is not in {_AUTHORITY_KEY}"


def _client_files(files: CertificateFiles, authority: _Pair, user: str) -> dict[Path, bytes]:
    """Return the client's files that are missing or outdated. Files that only repeat others need no CA key."""
    from cryptography.hazmat.primitives.serialization import Encoding, pkcs12

    from klamm.presets.trust_store import java_trust_store

    client = _stored_client(files, authority) or _certificate(user, authority, [])
    trusted, contents = authority.certificate, {}
    if trusted not in _issued_by_klamm(files.authority):
        contents[files.authority] = _certificate_pem(authority)
    if trusted not in _issued_by_klamm(files.trust_store):
        encoded = trusted.public_bytes(Encoding.DER)
        contents[files.trust_store] = java_trust_store(encoded, "klamm-test-ca", STORE_PASSWORD, _STORE_ROUNDS)
    # The key is written between its two certificate files, so that `_is_klamms` always finds it in one of them.
    if client.certificate not in _issued_by_klamm(files.client):
        contents[files.client] = _certificate_pem(client)
    if _key_of(client.certificate, files.client_key) is None:
        contents[files.client_key] = _pem(client.key)
    if client.certificate not in _issued_by_klamm(files.client_store):
        contents[files.client_store] = pkcs12.serialize_key_and_certificates(
            b"client", client.key, client.certificate, [trusted], _store_encryption()
        )
    return contents


# -- reading the folder --


def _stored_authority(files: CertificateFiles) -> _Pair | None:
    """Return klamm's CA, or None if no file has its certificate.

    `ca.pem` can also have another cluster's CA. The one that has issued the broker's certificate is preferred, and then
    the one whose key is stored.
    """
    key_file = files.authority_key
    for path in (files.authority, files.trust_store, files.client_store, key_file):
        found = [_Pair(_key_of(each, key_file), each) for each in _issued_by_klamm(path) if each.subject == each.issuer]
        if found:
            return max(found, key=lambda each: (_is_issued_by(files.server, each), each.key is not None))
    return None


def _stored_client(files: CertificateFiles, authority: _Pair) -> _Pair | None:
    """Return the client's valid certificate and its key, from the PEM files or from the Java store."""
    for path in (files.client, files.client_store):
        if _is_current(path, authority):
            certificate = _issued_by_klamm(path)[0]
            if key := _key_of(certificate, files.client_key) or _key_of(certificate, files.client_store):
                return _Pair(key, certificate)
    return None


def _key_of(certificate: Any, path: Path) -> Any:
    """Return the private key in a file, or None if the file does not have the key of this certificate."""
    from cryptography.exceptions import UnsupportedAlgorithm
    from cryptography.hazmat.primitives.serialization import load_pem_private_key, pkcs12

    key: Any
    try:
        if path.suffix == ".p12":
            key = pkcs12.load_pkcs12(read_limited(path), STORE_PASSWORD.encode()).key
        else:
            key = load_pem_private_key(read_limited(path), None)
    except (OSError, ValueError, TypeError, UnsupportedAlgorithm):
        return None
    return key if key is not None and key.public_key() == certificate.public_key() else None


def _is_klamms(path: Path, files: CertificateFiles) -> bool:
    """Return whether klamm may overwrite a file.

    It may if the file is empty, or has only certificates from klamm's CA or the key of such a certificate.
    """
    if not path.stat().st_size:
        return True
    if path != files.client_key:
        return bool(_issued_by_klamm(path))
    return any(_key_of(each, path) for other in (files.client, files.client_store) for each in _issued_by_klamm(other))


def _issued_by_klamm(path: Path) -> list[Any]:
    """Return a file's certificates, or [] if the file is unreadable or any of them is from another CA."""
    from cryptography import x509
    from cryptography.hazmat.primitives.serialization import pkcs12

    try:
        if path.suffix == ".p12":
            store = pkcs12.load_pkcs12(read_limited(path), STORE_PASSWORD.encode())
            issued = [entry.certificate for entry in (store.cert, *store.additional_certs) if entry is not None]
        else:
            issued = x509.load_pem_x509_certificates(read_limited(path))
    except (ValueError, OSError):
        return []
    return issued if all(each.issuer.rfc4514_string() == f"CN={_AUTHORITY}" for each in issued) else []


def _is_current(path: Path, authority: _Pair) -> bool:
    """Return whether a file's first certificate is unexpired and from this CA."""
    return _is_issued_by(path, authority) and not _has_expired(_issued_by_klamm(path)[0])


def _is_issued_by(path: Path, authority: _Pair) -> bool:
    from cryptography.exceptions import InvalidSignature

    try:
        certificate, *_ = _issued_by_klamm(path)
        certificate.verify_directly_issued_by(authority.certificate)
    except (ValueError, InvalidSignature):
        return False
    return True


def _hosts_in(path: Path) -> list[str]:
    """Return the hosts for which a broker certificate is valid, or [] if it is missing or has expired."""
    from cryptography import x509

    try:
        certificate = x509.load_pem_x509_certificate(read_limited(path))
        names = certificate.extensions.get_extension_for_class(x509.SubjectAlternativeName).value
    except (ValueError, FileNotFoundError, x509.ExtensionNotFound):
        return []
    return [] if _has_expired(certificate) else [str(name.value) for name in names]


def _names(hosts: list[str]) -> list[str]:
    """Return the hosts as a certificate has them, without duplicates and without those that it cannot have."""
    return list(dict.fromkeys(str(_host(host).value) for host in hosts if host and host.isascii()))


def _has_expired(certificate: Any) -> bool:
    return bool(certificate.not_valid_after_utc <= _now())


def _now() -> datetime.datetime:
    """Return the real time, even if a test has frozen `datetime`.

    This is needed because OpenSSL checks certificates against the real time.
    """
    return datetime.datetime.fromtimestamp(StoppedClock().time_ms() // 1000, datetime.UTC)


# -- issuing --


def _store_encryption() -> Any:
    """Return the usual encryption of a PKCS12 store, with fewer rounds because its password is no secret."""
    from cryptography.hazmat.primitives.hashes import SHA256
    from cryptography.hazmat.primitives.serialization import PrivateFormat, pkcs12

    builder = PrivateFormat.PKCS12.encryption_builder().kdf_rounds(_STORE_ROUNDS).hmac_hash(SHA256())
    return builder.key_cert_algorithm(pkcs12.PBES.PBESv2SHA256AndAES256CBC).build(STORE_PASSWORD.encode())


def _certificate(
    name: str, issuer: _Pair | None, hosts: list[str], valid_for: datetime.timedelta = _VALID_FOR
) -> _Pair:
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
    return _Pair(key, builder.sign(signing_key, hashes.SHA256()))


def _host(host: str) -> Any:
    from cryptography import x509

    try:
        return x509.IPAddress(ipaddress.ip_address(host))
    except ValueError:
        return x509.DNSName(host)


def _pair_pem(pair: _Pair) -> bytes:
    return _pem(pair.key) + _certificate_pem(pair)


def _certificate_pem(pair: _Pair) -> bytes:
    from cryptography.hazmat.primitives.serialization import Encoding

    return bytes(pair.certificate.public_bytes(Encoding.PEM))


def _pem(key: Any) -> bytes:
    from cryptography.hazmat.primitives.serialization import Encoding, NoEncryption, PrivateFormat

    return bytes(key.private_bytes(Encoding.PEM, PrivateFormat.PKCS8, NoEncryption()))
