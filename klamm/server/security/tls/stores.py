"""Reads key stores and trust stores: PEM files or inline PEM, PKCS #12, and Java's JKS and JCEKS."""

from __future__ import annotations

from collections.abc import Callable, Mapping
from types import MappingProxyType
from typing import TYPE_CHECKING, Any, Final

from klamm.server.config.definitions import BROKER, definitions
from klamm.server.config.values import ConfigError, parse
from klamm.server.security.tls.encryption import decrypt
from klamm.server.security.tls.jks import is_jks, read_jks
from klamm.server.security.tls.pem import certificates_in, is_pem, open_key, private_key_in
from klamm.system.text_files import decode_text, read_limited
from klamm.tuples import NamedTuple

if TYPE_CHECKING:
    from cryptography import x509

    from klamm.server.config.broker_config import BrokerConfig

_KEY, _TRUST = "ssl.keystore", "ssl.truststore"
_MARKS_OF_TRUST: Final = frozenset({"trusted_key_usage", "local_key_id"})
"""The PKCS #12 attributes with which Java marks a trusted certificate and a private key's certificate."""
_JAVA_TRUST_STORE: Final = "javax.net.ssl.trustStore"
_NOTHING: Final[Mapping[str, str]] = MappingProxyType({})


class StoreSettings(NamedTuple):
    """The TLS settings of one listener or client.

    `get(key)` returns a setting's value. `name(key)` returns the full name under which the setting is set, including
    any listener prefix. `properties` are the Java system properties.
    """

    get: Callable[[str], Any]
    name: Callable[[str], str] = str
    properties: Mapping[str, str] = _NOTHING

    def text(self, key: str) -> str | None:
        value = self.get(key)
        return None if value in (None, "") else str(value)


def settings_of(config: BrokerConfig, listener: str) -> StoreSettings:
    """Return a listener's static TLS settings."""
    settings = config.of_listener(listener)
    return StoreSettings(settings.get, settings.name, config.java_properties)


def settings_of_client(texts: Mapping[str, str], properties: Mapping[str, str] = _NOTHING) -> StoreSettings:
    """Return the TLS settings in `texts`, which holds Kafka client settings or login module options."""
    keys = definitions(BROKER)
    return StoreSettings(
        lambda key: parse(keys[key], texts[key]) if key in texts else keys[key].default, str, properties
    )


class KeyWithChain(NamedTuple):
    """A `cryptography` private key and its certificate chain, leaf first."""

    key: Any
    chain: list[x509.Certificate]


def read_identity(settings: StoreSettings) -> KeyWithChain | None:
    """Read the private key and its certificates, or return None if no key store is set. Raises ConfigError."""
    key_password, store_password = settings.text("ssl.key.password"), settings.text(f"{_KEY}.password")
    key, location = _text_or_location(settings, f"{_KEY}.key", f"{_KEY}.location")
    name = settings.name(f"{_KEY}.key" if key else f"{_KEY}.location")
    try:
        if key is not None:
            private_key = private_key_in(key, key_password or store_password)
            name = settings.name(f"{_KEY}.certificate.chain")
            return _identity(private_key, certificates_in(settings.text(f"{_KEY}.certificate.chain") or ""))
        if location is None:
            return None
        data = _read(location, _KEY, settings.text(f"{_KEY}.type"))
        if isinstance(data, str):
            return _identity(private_key_in(data, key_password), certificates_in(data))
        if not is_jks(data):
            return _identity_of_pkcs12(data, store_password)
        for entry in read_jks(data, store_password):
            if entry.key is not None:
                return _identity(open_key(entry.key, key_password or store_password or ""), entry.chain)
        raise ValueError("it has no private key")
    except OSError as error:
        raise ConfigError(name, location, f"a readable file: {error.strerror}") from None
    except ValueError as error:
        what = "a private key and its certificates" if location is None else "a key store"
        raise ConfigError(name, location, f"{what}: {error}") from None


def read_trusted(settings: StoreSettings) -> list[bytes] | None:
    """Return the trusted certificates as DER, or None if there is no trust store. Raises ConfigError."""
    text, location = _text_or_location(settings, f"{_TRUST}.certificates", f"{_TRUST}.location")
    name = settings.name(f"{_TRUST}.certificates" if text else f"{_TRUST}.location")
    password, store_type = settings.get(f"{_TRUST}.password"), settings.text(f"{_TRUST}.type")
    if text is None and location is None:
        name, location, store_type = _JAVA_TRUST_STORE, settings.properties.get(_JAVA_TRUST_STORE), None
        password = settings.properties.get(f"{_JAVA_TRUST_STORE}Password")
    try:
        data = text if location is None else _read(location, _TRUST, store_type)
        if data is None:
            return None
        if isinstance(data, str):
            return certificates_in(data)
        if is_jks(data):
            # As in Java, a private key makes its own certificate trusted, but not those that signed it.
            return [entry.chain[0] for entry in read_jks(data, password or None) if entry.chain]
        try:
            return _trusted_of_pkcs12(data, password)
        except (KeyError, TypeError, AttributeError):  # asn1crypto parses lazily
            raise ValueError("the file is damaged") from None
    except OSError as error:
        raise ConfigError(name, location, f"a readable file: {error.strerror}") from None
    except ValueError as error:
        raise ConfigError(name, location, f"a trust store: {error}") from None


def _text_or_location(settings: StoreSettings, text_key: str, location_key: str) -> tuple[str | None, str | None]:
    text, location = settings.text(text_key), settings.text(location_key)
    if text is not None and location is not None:
        raise ConfigError(settings.name(location_key), location, f"no value, as {settings.name(text_key)} is set")
    return text, location


def _read(location: str, store: str, store_type: str | None) -> str | bytes:
    """Return the text of a PEM file, or the bytes of any other store. Raises OSError or ValueError."""
    data = read_limited(location)
    text = decode_text(data, errors="replace")  # PEM is ASCII, apart from its comments
    if not data:
        raise ValueError("the file is empty")
    if (store_type or "").upper() != "PEM":
        if is_pem(text):
            raise ValueError(f"the file is PEM text, which requires {store}.type=PEM")
        return data
    if not is_pem(text) and data.startswith((b"\x30\x82", b"\xfe\xed", b"\xce\xce")):
        raise ValueError(f"the file is not PEM text: convert it, or set {store}.type to JKS or PKCS12")
    return text


def _identity(key: Any, chain: list[bytes]) -> KeyWithChain:
    from cryptography import x509
    from cryptography.exceptions import UnsupportedAlgorithm

    try:
        certificates = [x509.load_der_x509_certificate(der) for der in chain]
        is_own = [each.public_key() == key.public_key() for each in certificates]
    except (ValueError, UnsupportedAlgorithm, x509.InvalidVersion) as error:
        raise ValueError(f"a certificate is damaged: {error}") from None
    if True not in is_own:
        raise ValueError("no certificate belongs to the private key")
    if not is_own[0]:
        raise ValueError(f"the certificate of the private key must be the first, not number {is_own.index(True) + 1}")
    return KeyWithChain(key, certificates)


def _identity_of_pkcs12(data: bytes, password: str | None) -> KeyWithChain:
    store = _open_pkcs12(data, password)
    if store.key is None:
        raise ValueError("it has no private key")
    if store.cert is None:
        raise ValueError("no certificate belongs to the private key")
    return KeyWithChain(store.key, [each.certificate for each in (store.cert, *store.additional_certs)])


def _open_pkcs12(data: bytes, password: str | None) -> Any:
    from cryptography.hazmat.primitives.serialization import pkcs12

    _safes(data)
    try:
        return pkcs12.load_pkcs12(data, None if password is None else password.encode())
    except ValueError:
        raise ValueError(f"the password is {'wrong' if password else 'not set'}, or the store is damaged") from None


def _safes(data: bytes) -> list[Any]:
    """Return the "safes" of a PKCS #12 file, which are the containers that hold its keys and certificates."""
    from asn1crypto.pkcs12 import Pfx

    try:
        return list(Pfx.load(data).authenticated_safe)
    except (ValueError, TypeError, KeyError):
        raise ValueError("the file is damaged, or not of the type JKS, JCEKS or PKCS12") from None


def _trusted_of_pkcs12(data: bytes, password: str | None) -> list[bytes]:
    """Return the trusted certificates of a PKCS #12 store.

    As in Java, only certificates that are marked as trusted count. If `password` is None, encrypted certificates are
    skipped.
    """
    from asn1crypto.pkcs12 import SafeContents

    if password is not None:
        _open_pkcs12(data, password)
    bags = []
    for safe in _safes(data):
        if safe["content_type"].native == "data":
            bags += SafeContents.load(safe["content"].native)
        elif password is not None:
            info = safe["content"]["encrypted_content_info"]
            encrypted = info["encrypted_content"].native
            bags += SafeContents.load(decrypt(info["content_encryption_algorithm"], encrypted, password))
    return [
        bytes(bag["bag_value"]["cert_value"])
        for bag in bags
        if bag["bag_id"].native == "cert_bag"
        and any(attribute["type"].native in _MARKS_OF_TRUST for attribute in bag["bag_attributes"] or ())
    ]
