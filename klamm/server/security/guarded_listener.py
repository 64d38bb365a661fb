"""Adds TLS and SASL to a listener, according to its security protocol."""

from __future__ import annotations

import logging
from collections.abc import Mapping
from typing import TYPE_CHECKING

from klamm.server.config.listener_settings import ListenerSettings
from klamm.server.config.values import ConfigError

if TYPE_CHECKING:
    from klamm.server.broker import Broker
    from klamm.server.config.listeners import Endpoint
    from klamm.server.network.listener import RequestServer
    from klamm.server.security.sasl.server import SaslServer

log = logging.getLogger(__name__)


class ListenerGuard:
    """A listener's TLS and SASL setup. Of these settings, only the key store and trust store can change later."""

    def __init__(self, broker: Broker, settings: ListenerSettings) -> None:
        """Set up TLS and SASL from a listener's settings. Raises ConfigError."""
        self.settings, self._clock = settings, broker.clock
        self._broker = broker
        self.tls = self.sasl = None
        self.sasl_server: SaslServer | None = None
        """The server that has the SASL sessions. `around` creates it."""
        self.mapping_rules = []
        if settings.protocol.endswith("SSL"):
            from klamm.server.security.tls.context import CurrentTls
            from klamm.server.security.tls.stores import StoreSettings

            stores = StoreSettings(settings.get, settings.name, broker.config.java_properties)
            self.tls = CurrentTls(stores, broker.clock).follow(broker, settings)
        if settings.protocol.startswith("SASL_"):
            from klamm.server.security.sasl.mechanisms import sasl_settings

            self.sasl = sasl_settings(broker, settings)
        else:
            from klamm.server.security.tls.principals import parse_rules

            self.mapping_rules = parse_rules(settings.get("ssl.principal.mapping.rules"))

    def around(self, server: RequestServer) -> RequestServer:
        """Wrap `server` in a `RequestServer` that authenticates each client before it passes on requests."""
        if self.sasl is not None:
            from klamm.server.security.sasl.server import SaslServer

            if server.listener_name in self._broker.config.listeners.controller_names:
                self.sasl_server = SaslServer(server, self.sasl, self._clock)
            else:
                self.sasl_server = SaslServer(server, self.sasl, self._clock, self._broker.highest_version)
            self.sasl_server.on_rejection = self._broker.request_counts.rejected
            return self.sasl_server
        from klamm.server.security.tls.server import CertificateServer

        return CertificateServer(server, self.mapping_rules, self._broker.request_counts.rejected)


def guard_of(broker: Broker, endpoint: Endpoint, texts: Mapping[str, str] | None = None) -> ListenerGuard:
    """Create a listener's guard from `texts`, by default the current dynamic settings. Raises ConfigError."""
    settings = ListenerSettings(texts or broker.setting_texts(), endpoint.name, endpoint.security_protocol)
    try:
        return ListenerGuard(broker, settings)
    except ConfigError as error:
        if settings.texts == broker.config.static:
            raise
        # A dynamic setting can only be deleted on a running broker, so an invalid one must not prevent startup.
        try:
            guard = ListenerGuard(broker, settings._replace(texts=broker.config.static))
        except ConfigError:
            raise error from None
        log.error("listener %s uses its static settings, as the dynamic ones are not valid: %s", endpoint.name, error)
        return guard
