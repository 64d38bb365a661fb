"""Authenticates the clients of a TLS listener by their certificates, if they present one."""

from __future__ import annotations

import logging
from typing import TYPE_CHECKING

from klamm.runtime.reply import Reply
from klamm.server.network.rejections import Problem, Rejection
from klamm.server.security.tls.principals import MappingRule, principal_of

if TYPE_CHECKING:
    from collections.abc import Callable

    from klamm.server.network.connection import Connection
    from klamm.server.network.listener import RequestServer
    from klamm.server.network.responses import Encoded

log = logging.getLogger(__name__)


class CertificateServer:
    """A `RequestServer` wrapper that sets each connection's principal from its certificate."""

    def __init__(
        self, server: RequestServer, mapping_rules: list[MappingRule], on_rejection: Callable[[str, Rejection], None]
    ) -> None:
        self._server, self._rules, self._on_rejection = server, mapping_rules, on_rejection
        self.listener_name = server.listener_name

    def connected(self, connection: Connection) -> bool:
        assert connection.transport is not None
        tls = connection.transport.get_extra_info("ssl_object")
        certificate = None if tls is None else tls.getpeercert(True)
        if certificate:
            principal = principal_of(certificate, self._rules)
            if principal is None:
                log.info("connection from %s refused: no mapping rule matches its certificate", connection.client_host)
                reason = "no rule of ssl.principal.mapping.rules matches its subject"
                self._on_rejection(self.listener_name, Rejection(Problem.CLIENT_CERTIFICATE, reason))
                return False
            connection.authenticated(principal)
        return self._server.connected(connection)

    def half_closed(self, connection: Connection) -> None:
        self._server.half_closed(connection)

    def disconnected(self, connection: Connection) -> None:
        self._server.disconnected(connection)

    def serve(self, connection: Connection, frame: memoryview) -> Encoded | Reply[Encoded]:
        return self._server.serve(connection, frame)
