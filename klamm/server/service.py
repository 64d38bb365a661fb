"""The interface of a node's subsystems."""

from __future__ import annotations

from typing import TYPE_CHECKING

if TYPE_CHECKING:
    from klamm.metadata.image.image import MetadataDelta, MetadataImage
    from klamm.server.replication.partition import Partition


class Service:
    """The base class of a node's subsystems. Methods that are not overridden do nothing.

    The node starts its services in list order, and stops them in reverse order.
    """

    async def check_address(self) -> None:
        """Raise OSError if the service could not open its port. The node has not changed its directories yet."""

    async def start(self, image: MetadataImage) -> None:
        """Start the service. The logs are loaded by now, and a broker is registered but still fenced."""

    async def open(self) -> None:
        """Start serving clients. The broker is unfenced by now. Raises OSError."""

    def on_image(self, delta: MetadataDelta, image: MetadataImage) -> None:
        """Handle a metadata change that came after `start` was called."""

    def on_leadership(self, partition: Partition, leads: bool) -> None:
        """Handle this broker gaining or losing the leadership of a partition. May be called before `start`."""

    async def stop(self) -> None:
        """Stop the service. This is called even if `start` failed or was never called."""
