"""Reads the connection limits from the current settings, including dynamic ones."""

from __future__ import annotations

from collections.abc import Iterable
from typing import TYPE_CHECKING

from klamm.metadata.image.image import BROKER_RESOURCE, IP_ENTITY
from klamm.server.config.broker_rules import connection_overrides
from klamm.server.quotas.connection_quotas import ConnectionLimit, ConnectionLimits, canonical

if TYPE_CHECKING:
    from klamm.metadata.image.image import MetadataImage
    from klamm.server.config.layers import Layers
    from klamm.server.config.settings import Settings


def connection_limits(settings: Settings, image: MetadataImage, listeners: Iterable[str]) -> ConnectionLimits:
    """Return the connection limits of the broker and of the named listeners."""
    layers = settings.layers(image, BROKER_RESOURCE, "")
    broker = ConnectionLimit(layers.integer("max.connections"), layers.integer("max.connection.creation.rate"))
    overrides = layers.broker_value("max.connections.per.ip.overrides")
    return ConnectionLimits(
        broker,
        {name: _limit_of(layers, name, broker) for name in listeners},
        layers.integer("max.connections.per.ip"),
        connection_overrides(str(overrides or "")),
        {
            canonical(name or ""): int(quotas["connection_creation_rate"])
            for entity, quotas in image.client_quotas.items()
            for kind, name in entity
            if kind == IP_ENTITY and "connection_creation_rate" in quotas
        },
    )


def _limit_of(layers: Layers, listener: str, broker: ConnectionLimit) -> ConnectionLimit:
    """Return a listener's limit. `listener.name.NAME.KEY` overrides the broker-wide KEY."""
    prefix = f"listener.name.{listener.lower()}"
    connections = layers.broker_text(f"{prefix}.max.connections")
    rate = layers.broker_text(f"{prefix}.max.connection.creation.rate")
    return ConnectionLimit(
        broker.connections if connections is None else int(connections),
        broker.rate if rate is None else int(rate),
    )
