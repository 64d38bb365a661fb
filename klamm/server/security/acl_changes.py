"""Makes ACL changes take effect for consumers that are already fetching."""

from __future__ import annotations

from typing import TYPE_CHECKING

from klamm.kproto.request import RequestContext
from klamm.server.security.permissions import Operation, authorizer_of
from klamm.server.service import Service

if TYPE_CHECKING:
    from klamm.metadata.image.image import MetadataDelta, MetadataImage
    from klamm.server.broker import Broker


class AclChanges(Service):
    """Closes consumers' fetch sessions when ACLs change, so that their topics are authorized again.

    This is needed because a topic is authorized only when a request names it, and requests within a session omit
    unchanged topics.
    """

    def __init__(self, broker: Broker) -> None:
        self._broker = broker

    async def start(self, image: MetadataImage) -> None:
        """Index the ACLs at startup, so that the first request does not wait for that."""
        if (authorizer := authorizer_of(self._broker)) is not None:
            authorizer.refused(RequestContext(-1, 0, None, "", "", -1), Operation.READ, ())

    def on_image(self, delta: MetadataDelta, image: MetadataImage) -> None:
        if delta.image.acls is not image.acls and authorizer_of(self._broker) is not None:
            self._broker.fetch_sessions.end_consumers()
