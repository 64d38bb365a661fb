"""Indexes the ACLs at startup, so that the first request does not wait for that."""

from __future__ import annotations

from typing import TYPE_CHECKING

from klamm.kproto.request import RequestContext
from klamm.server.security.permissions import Operation, authorizer_of
from klamm.server.service import Service

if TYPE_CHECKING:
    from klamm.metadata.image.image import MetadataImage
    from klamm.server.broker import Broker


class AclIndexing(Service):
    def __init__(self, broker: Broker) -> None:
        self._broker = broker

    async def start(self, image: MetadataImage) -> None:
        if (authorizer := authorizer_of(self._broker)) is not None:
            authorizer.refused(RequestContext(-1, 0, None, "", "", -1), Operation.READ, ())
