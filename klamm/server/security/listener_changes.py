"""Validates changes to a running broker's TLS and SASL settings, before they are forwarded to the controller.

An open listener accepts a new key store or trust store, subject to Kafka's checks. Its other settings cannot change.
Kafka accepts a change to those settings and ignores it. klamm rejects the change, unless the setting has no effect in
klamm anyway.
"""

from __future__ import annotations

import logging
import ssl
from typing import TYPE_CHECKING, Final

from klamm.server.config.definitions import BROKER
from klamm.server.config.listener_settings import (
    STORE_KEYS,
    ListenerSettings,
    ignored_forms,
    security_key,
)
from klamm.server.config.listeners import PLAINTEXT, PROTOCOL_MAP
from klamm.server.config.manual.lookup import rows
from klamm.server.config.manual.row import NO_EFFECT
from klamm.server.config.values import ConfigError
from klamm.server.security.guarded_listener import ListenerGuard
from klamm.server.security.tls.context import Stores, store_values
from klamm.server.security.tls.principals import subject_text

if TYPE_CHECKING:
    from cryptography import x509

    from klamm.server.broker import Broker
    from klamm.server.config.broker_config import BrokerConfig

log = logging.getLogger(__name__)

_KEY_STORE, _TRUST_STORE = "ssl.keystore.location", "ssl.truststore.location"
_FLIGHTS_MAX: Final = 5
"""An upper bound on the round trips of a TLS handshake."""


def check_listener_changes(broker: Broker, changed: BrokerConfig) -> None:
    """Validate a change to the listeners' TLS and SASL settings. Raises ConfigError.

    `changed` is the broker's configuration after the change, including the dynamic settings.
    """
    before, after = broker.setting_texts(), changed.static
    differing = [name for name, text in after.items() if text not in (before.get(name), broker.config.static.get(name))]
    for name, warning in ignored_forms(changed):
        if name in differing:
            log.warning("%s", warning)
    opened = broker.listeners.guards
    for endpoint in changed.listeners.broker + changed.listeners.controller:
        settings = ListenerSettings(after, endpoint.name, endpoint.security_protocol)
        if endpoint.name not in opened:
            if endpoint.security_protocol != PLAINTEXT and after.get("listeners") != before.get("listeners"):
                ListenerGuard(broker, settings)
            continue
        guard = opened[endpoint.name]
        protocol = PLAINTEXT if guard is None else guard.settings.protocol
        if protocol != endpoint.security_protocol and PROTOCOL_MAP in differing:
            raise ConfigError(PROTOCOL_MAP, after[PROTOCOL_MAP], f"{protocol} for the open listener {endpoint.name}")
        if guard is None:
            continue
        _check_fixed(guard.settings, settings, differing)
        if guard.tls is not None:
            new = guard.tls.with_stores_of(after)
            if store_values(new) != store_values(guard.tls.with_stores_of(before)):
                is_between_brokers = endpoint.name == broker.config.listeners.inter_broker
                _check_stores(guard.tls.stores, Stores.read(new), is_between_brokers)


def _check_fixed(used: ListenerSettings, new: ListenerSettings, differing: list[str]) -> None:
    """Raise ConfigError for a changed setting that the open listener cannot apply."""
    for name in differing:
        key = security_key(name)
        if key is None or key.startswith(STORE_KEYS) or rows(BROKER)[key].state == NO_EFFECT:
            continue
        if key.startswith("ssl.") and not used.protocol.endswith("SSL"):
            continue
        if key.startswith("sasl.") and not used.protocol.startswith("SASL_"):
            continue
        for scope in new.with_mechanisms():
            if scope.name(key) == name and scope.get(key) != used.of(scope.mechanism).get(key):
                expected = (
                    f"no change for the open listener {used.listener}, of which only the key store and the trust store "
                    "can change: add a new listener, or restart the broker with the setting in its configuration"
                )
                raise ConfigError(name, None, expected)


def _check_stores(old: Stores, new: Stores, is_between_brokers: bool) -> None:
    settings = new.settings
    new.server_context()
    assert old.identity is not None and new.identity is not None
    before, after = old.identity.chain[0], new.identity.chain[0]
    name = settings.name(_KEY_STORE if settings.text(_KEY_STORE) else "ssl.keystore.certificate.chain")
    subject = subject_text(before.subject)
    if subject.lower() != subject_text(after.subject).lower() and not settings.get("ssl.allow.dn.changes"):
        raise ConfigError(name, None, f"a certificate for {subject}, or ssl.allow.dn.changes=true at startup")
    missing = sorted(str(each.value) for each in _alternative_names(before) - _alternative_names(after))
    if missing and not settings.get("ssl.allow.san.changes"):
        expected = f"a certificate with the names {', '.join(missing)}, or ssl.allow.san.changes=true at startup"
        raise ConfigError(name, None, expected)
    if old.trusted is None and new.trusted is not None:
        raise ConfigError(settings.name(_TRUST_STORE), None, "no trust store, as the listener was opened without one")
    if is_between_brokers:
        try:
            _shake_hands(old, new)
            _shake_hands(new, old)
        except OSError as error:
            name = name if before != after else settings.name(_TRUST_STORE)
            expected = f"stores with which brokers can connect to those that still have the old ones: {error}"
            raise ConfigError(name, None, expected) from None


def _alternative_names(certificate: x509.Certificate) -> set[x509.GeneralName]:
    from cryptography import x509

    try:
        return set(certificate.extensions.get_extension_for_class(x509.SubjectAlternativeName).value)
    except x509.ExtensionNotFound:
        return set()


def _shake_hands(client: Stores, server: Stores) -> None:
    """Run a TLS handshake in memory. Raises OSError if it fails."""
    context, to_client, to_server = client.client_context(), ssl.MemoryBIO(), ssl.MemoryBIO()
    context.check_hostname = False
    unfinished = [
        context.wrap_bio(to_client, to_server),
        server.server_context().wrap_bio(to_server, to_client, server_side=True),
    ]
    for _ in range(_FLIGHTS_MAX):
        for side in list(unfinished):
            try:
                side.do_handshake()
                unfinished.remove(side)
            except ssl.SSLWantReadError:
                continue
