"""Builds TLS contexts from Kafka's settings, and reloads them when the key store or trust store changes."""

from __future__ import annotations

import logging
import os
import ssl
import tempfile
from collections.abc import Callable, Iterator, Mapping
from contextlib import contextmanager
from pathlib import Path
from typing import TYPE_CHECKING, Final

from klamm.server.config.definitions import BROKER, definitions
from klamm.server.config.listener_settings import CLIENT_AUTH, STORE_KEYS
from klamm.server.config.values import ConfigError
from klamm.server.security.tls.algorithms import JavaContext, for_any_purpose
from klamm.server.security.tls.stores import KeyWithChain, StoreSettings, read_identity, read_trusted
from klamm.tuples import NamedTuple

if TYPE_CHECKING:
    from klamm.runtime.clock import Clock
    from klamm.server.broker import Broker
    from klamm.server.config.listener_settings import ListenerSettings

log = logging.getLogger(__name__)

_CLIENT_AUTH: Final = {"required": ssl.CERT_REQUIRED, "requested": ssl.CERT_OPTIONAL, "none": ssl.CERT_NONE}
_KEY_STORE, _TRUST_STORE = "ssl.keystore.location", "ssl.truststore.location"
_MEMORY: Final = "/dev/shm"
"""The directory for the temporary file from which a private key is loaded. It is RAM-backed, where it exists."""
_CHECK_MS: Final = 1000.0


class Stores(NamedTuple):
    """A snapshot of the key store's and trust store's contents. None means that the store is not configured."""

    settings: StoreSettings
    identity: KeyWithChain | None
    trusted: list[bytes] | None

    @classmethod
    def read(cls, settings: StoreSettings) -> Stores:
        """Read both stores. Raises ConfigError."""
        return cls(settings, read_identity(settings), read_trusted(settings))

    def server_context(self) -> ssl.SSLContext:
        """Return a context for incoming connections. Raises ConfigError."""
        if self.identity is None:
            raise ConfigError(self.settings.name(_KEY_STORE), None, "a key store, as a listener uses TLS")
        context = JavaContext(ssl.PROTOCOL_TLS_SERVER)
        context.verify_mode = _CLIENT_AUTH[self.settings.get(CLIENT_AUTH)]
        return self._complete(context)

    def client_context(self) -> ssl.SSLContext:
        """Return a context for outgoing connections. Raises ConfigError."""
        context = JavaContext(ssl.PROTOCOL_TLS_CLIENT)
        context.check_hostname = bool(self.settings.text("ssl.endpoint.identification.algorithm"))
        return self._complete(context)

    def _complete(self, context: JavaContext) -> ssl.SSLContext:
        context.limit(self.settings)
        if self.identity is not None:
            self._load(context, self.identity)
        if context.verify_mode is ssl.CERT_NONE:
            return context
        if self.trusted is None:
            context.load_default_certs()
            return context
        name = self.settings.name(_TRUST_STORE if self.settings.text(_TRUST_STORE) else "ssl.truststore.certificates")
        if not self.trusted:
            log.warning(
                "%s: no certificate is trusted; a PKCS12 store needs its password, and entries of keytool -importcert",
                name,
            )
        context.verify_flags |= ssl.VERIFY_X509_PARTIAL_CHAIN  # as in Java, trusting an intermediate CA suffices
        for number, certificate in enumerate(self.trusted, 1):
            try:
                if (text := for_any_purpose(certificate)) is None:
                    context.load_verify_locations(cadata=certificate)
                else:  # `cadata` would drop the trust settings
                    with _as_file(text) as path:
                        context.load_verify_locations(path)
            except ssl.SSLError:
                raise ConfigError(name, None, f"a trust store: certificate {number} is damaged") from None
        return context

    def _load(self, context: ssl.SSLContext, identity: KeyWithChain) -> None:
        """Load the key and certificates. Python reads keys only from files, so this uses a private temporary file."""
        from cryptography.hazmat.primitives.serialization import Encoding, NoEncryption, PrivateFormat

        key = identity.key.private_bytes(Encoding.PEM, PrivateFormat.PKCS8, NoEncryption())
        with _as_file(key + b"".join(each.public_bytes(Encoding.PEM) for each in identity.chain)) as path:
            try:
                context.load_cert_chain(path)
            except ssl.SSLError as error:
                name = self.settings.name(_KEY_STORE if self.settings.text(_KEY_STORE) else "ssl.keystore.key")
                raise ConfigError(name, None, f"a key and certificates that OpenSSL accepts: {error}") from None


@contextmanager
def _as_file(content: bytes) -> Iterator[Path]:
    parent = _MEMORY if os.name == "posix" and os.access(_MEMORY, os.W_OK) else None
    with tempfile.TemporaryDirectory(prefix="klamm-", dir=parent) as folder:
        path = Path(folder, "content.pem")
        path.write_bytes(content)
        yield path


def client_context(settings: StoreSettings) -> ssl.SSLContext:
    """Read the stores and return a context for outgoing connections. Raises ConfigError."""
    return Stores.read(settings).client_context()


class CurrentTls:
    """Holds the TLS context for new connections, and replaces it when the stores' files or settings change."""

    def __init__(
        self, settings: StoreSettings, clock: Clock, new: Callable[[Stores], ssl.SSLContext] = Stores.server_context
    ) -> None:
        """Read the stores and build the first context. Raises ConfigError."""
        self._settings, self._clock, self._new = settings, clock, new
        self._checked_ms, self._signature = clock.monotonic_ms(), _signature(settings)
        self._stores = Stores.read(settings)
        self._context = new(self._stores)
        self._following: tuple[Broker, ListenerSettings] | None = None
        self._dynamic: object = None
        self._replaced: Mapping[str, str] | None = None

    def follow(self, broker: Broker, listener: ListenerSettings) -> CurrentTls:
        """From now on, take the key store and trust store from the broker's dynamic settings."""
        self._following = broker, listener
        return self

    def context(self) -> ssl.SSLContext:
        self._update()
        return self._context

    @property
    def stores(self) -> Stores:
        """The stores that the current context was built from."""
        self._update()
        return self._stores

    @property
    def key_store_path(self) -> str | None:
        self._update()
        return self._settings.text(_KEY_STORE)

    def with_stores_of(self, texts: Mapping[str, str]) -> StoreSettings:
        """Return the current TLS settings, but with this listener's key store and trust store settings from `texts`."""
        assert self._following is not None
        _, old = self._following
        new = old._replace(texts=texts)
        return self._settings._replace(
            get=lambda key: (new if key.startswith(STORE_KEYS) else old).get(key),
            name=lambda key: (new if key.startswith(STORE_KEYS) else old).name(key),
        )

    def _has_news(self, broker: Broker) -> bool:
        return broker.metadata.image.configs is not self._dynamic or broker.replaced_key_stores is not self._replaced

    def _update(self) -> None:
        now_ms = self._clock.monotonic_ms()
        broker, _ = self._following or (None, None)
        if broker is not None and self._has_news(broker):
            self._dynamic, self._replaced = broker.metadata.image.configs, broker.replaced_key_stores
            self._settings = self.with_stores_of(broker.setting_texts())
        elif now_ms - self._checked_ms < _CHECK_MS:
            return
        self._checked_ms = now_ms
        settings = _with_replaced_key_store(self._settings, self._replaced or {})
        if (signature := _signature(settings)) == self._signature:
            return
        self._signature = signature
        try:
            stores = Stores.read(settings)
            self._context, self._stores = self._new(stores), stores
            log.info("the certificates have changed")
        except ConfigError as error:
            log.error("cannot use the changed certificates, keeping the old ones: %s", error)


def _with_replaced_key_store(settings: StoreSettings, replaced: Mapping[str, str]) -> StoreSettings:
    """Return settings that have a key and its certificates as text, if `replaced` has one for their key store file."""
    if (pem := replaced.get(settings.text(_KEY_STORE) or "")) is None:
        return settings
    values = {_KEY_STORE: None, "ssl.keystore.key": pem, "ssl.keystore.certificate.chain": pem}
    return settings._replace(get=lambda key: values[key] if key in values else settings.get(key))


def store_values(settings: StoreSettings) -> list[object]:
    return [settings.get(key) for key in definitions(BROKER) if key.startswith(STORE_KEYS)]


def _signature(settings: StoreSettings) -> list[object]:
    """Return a value that changes when a store's settings or file change."""
    signature = store_values(settings)
    for key in (_KEY_STORE, _TRUST_STORE):
        try:
            status = os.stat(settings.text(key) or "")
            signature.append((status.st_mtime_ns, status.st_ino))
        except (OSError, ValueError):
            signature.append(None)
    return signature
