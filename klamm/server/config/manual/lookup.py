"""Looks up the documentation row of a setting."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Final

from klamm.server.config.definitions import BROKER, BROKER_QUOTA, CLIENT_METRICS, GROUP, TOPIC, Kind
from klamm.server.config.listener_settings import prefixed_key, security_key
from klamm.server.config.manual import resources
from klamm.server.config.manual.broker import BROKER_ROWS
from klamm.server.config.manual.row import EFFECTIVE, NO_EFFECT, Row, table
from klamm.server.config.manual.security import SECURITY_ROWS

_PER_LISTENER: Final = ("max.connections", "max.connection.creation.rate")
_ROWS: Final[Mapping[Kind, Mapping[str, Row]]] = {
    BROKER: table(BROKER_ROWS, SECURITY_ROWS),
    TOPIC: resources.TOPIC_ROWS,
    GROUP: resources.GROUP_ROWS,
    CLIENT_METRICS: resources.CLIENT_METRICS_ROWS,
    BROKER_QUOTA: resources.BROKER_QUOTA_ROWS,
}


def rows(kind: Kind) -> Mapping[str, Row]:
    """Return the documentation rows of a kind of settings, by name. User, client and IP quotas share one table."""
    return _ROWS.get(kind, resources.CLIENT_QUOTA_ROWS)


def row_of(kind: Kind, name: str) -> Row | None:
    """Return the documentation row of a setting, or None if it is unknown. `name` may have a listener prefix."""
    key = prefixed_key(name) if kind == BROKER else None
    if key is None or key.name == name:
        return rows(kind).get(name) or (rows(BROKER_QUOTA).get(name) if kind == BROKER else None)
    row = rows(kind).get(key.name)
    # `ignored_forms` warns of the forms of TLS and SASL settings that have no effect.
    if row is None or row.state != EFFECTIVE or key.name in _PER_LISTENER or security_key(name):
        return row
    return Row(row.sentence, NO_EFFECT, "only limits of connections, TLS and SASL can be set for a single listener")
