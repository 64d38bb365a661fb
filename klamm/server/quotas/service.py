"""Enables quota enforcement while the metadata has client quotas. Clients without a quota stay on the fast path."""

from __future__ import annotations

from typing import TYPE_CHECKING

from klamm.metadata.image.image import IP_ENTITY
from klamm.server.service import Service

if TYPE_CHECKING:
    from klamm.metadata.image.image import MetadataDelta, MetadataImage
    from klamm.server.broker import Broker
    from klamm.server.config.broker_config import BrokerConfig
    from klamm.server.quotas.client_quotas import MetadataQuotas, Windows


class ClientQuotaService(Service):
    """Adds client quotas to the broker's policies, or removes them, as the metadata changes."""

    def __init__(self, broker: Broker) -> None:
        self._broker = broker

    async def start(self, image: MetadataImage) -> None:
        self._apply(image)

    def on_image(self, delta: MetadataDelta, image: MetadataImage) -> None:
        if delta.client_quotas is not None:
            self._apply(image)

    def _apply(self, image: MetadataImage) -> None:
        broker = self._broker
        # IP quotas only limit new connections, so they do not count here.
        has_quotas = any(kind != IP_ENTITY for entity in image.client_quotas for kind, _ in entity)
        broker.change_policies(quotas=self._new() if has_quotas else None)

    def _new(self) -> MetadataQuotas:
        """Return the quota tracker, creating it on first use.

        It is reused so that measured rates survive quota changes.
        """
        broker = self._broker
        if broker.client_quotas is None:
            from klamm.server.quotas.client_quotas import MetadataQuotas

            broker.client_quotas = MetadataQuotas(
                broker.clock,
                lambda: broker.metadata.image.client_quotas,
                _windows(broker.config, "quota"),
                _windows(broker.config, "controller.quota"),
            )
        return broker.client_quotas


def _windows(config: BrokerConfig, kind: str) -> Windows:
    from klamm.server.quotas.client_quotas import Windows

    return Windows(config.int(f"{kind}.window.num"), config.int(f"{kind}.window.size.seconds") * 1000)
