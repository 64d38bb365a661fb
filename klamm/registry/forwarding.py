"""Forwards requests to the primary: the registry on the broker that leads `_schemas`, if that broker runs one."""

from __future__ import annotations

from collections.abc import Callable
from functools import partial
from typing import TYPE_CHECKING, Final

from klamm.http.client import NotSentError
from klamm.http.message import Handler, Request, Response
from klamm.registry.api import error_response
from klamm.registry.errors import FORWARDING_FAILED, NO_PRIMARY
from klamm.runtime.reply import Reply
from klamm.server.security.node_secret import VARIABLE
from klamm.system.addresses import Address
from klamm.system.collector import without_frames

if TYPE_CHECKING:
    from klamm.http.client import HttpClient
    from klamm.runtime.clock import Clock

FORWARDED: Final = "x-forward"
"""The header that marks a forwarded request, as in Confluent's registry. Such a request is not forwarded again."""
SENDER: Final = "x-klamm-sender"
"""The HTTP header with the id of the node that forwarded the request.

A node uses it to detect that it has forwarded a request to itself. That can happen because the primary's port is
sometimes guessed: if both nodes run on one machine, the guessed port can be the sender's own.
"""
ABSENT_MS: Final = 30_000.0
"""How long a node remembers that the leader of `_schemas` runs no registry.

A new leader epoch makes it forget that earlier.
"""
WAIT_MS: Final = 15_000.0
"""How long a request waits for a primary, for example during an election."""
RETRY_MS: Final = 20.0
_LOOP_DETECTED: Final = 508
HERE: Final = Address("", 0)
"""A placeholder address which means that the primary is this node."""


def _can_repeat(request: Request, result: Response | Exception) -> bool:
    """Return whether a request failed and is safe to retry, because it had no effect or is idempotent.

    Registering a schema twice yields the same id. Deletions and tag changes are not idempotent: they respond
    differently the second time.
    """
    is_idempotent = request.method != "DELETE" and not request.path.endswith("/tags")
    if isinstance(result, Response):
        codes = (NO_PRIMARY, FORWARDING_FAILED) if is_idempotent else (NO_PRIMARY,)
        return result.status == 500 and any(b'"error_code":%d' % code in result.body for code in codes)
    return isinstance(result, ConnectionError) and is_idempotent


def _is_absent(result: Response | Exception) -> bool:
    """Return whether forwarding failed because no other registry listens at the address."""
    return result.status == _LOOP_DETECTED if isinstance(result, Response) else isinstance(result, NotSentError)


class Forwarding:
    """HTTP middleware that forwards requests to the primary, which is the registry on the leader of `_schemas`.

    The callback `primary` returns the primary's address, `HERE` for this node, or None if `_schemas` has no leader yet.
    If nothing listens at that address, for example because the leader is an Apache Kafka broker, this node serves the
    request itself.
    """

    def __init__(
        self,
        node_id: int,
        primary: Callable[[], Address | None],
        leader_epoch: Callable[[], int],
        client: HttpClient,
        clock: Clock,
    ) -> None:
        self._node_id, self._primary, self._leader_epoch = str(node_id), primary, leader_epoch
        self._client, self._clock = client, clock
        self._absent_epoch, self._absent_until_ms = -1, 0.0

    def __call__(self, request: Request, following: Handler) -> Response | Reply[Response]:
        if FORWARDED in request.headers:
            if self._primary() is HERE:
                return following(request)
            if request.headers.get(SENDER) == self._node_id:
                return Response(_LOOP_DETECTED)
            return error_response(NO_PRIMARY, "this node is not the primary of the Schema Registry")
        reply: Reply[Response] = Reply()
        request = request._replace(headers={**request.headers, FORWARDED: "true", SENDER: self._node_id})
        self._forward(request, following, reply, self._clock.monotonic_ms() + WAIT_MS)
        return reply.result() if reply.is_resolved else reply

    def _forward(self, request: Request, following: Handler, reply: Reply[Response], deadline_ms: float) -> None:
        address, epoch = self._primary(), self._leader_epoch()
        if address is None:
            if self._clock.monotonic_ms() < deadline_ms:
                self._clock.call_later(RETRY_MS, partial(self._forward, request, following, reply, deadline_ms))
            else:
                reply.resolve(error_response(NO_PRIMARY, "the topic _schemas has no leader"))
            return
        if epoch == self._absent_epoch and self._clock.monotonic_ms() < self._absent_until_ms:
            address = HERE

        def responded(result: Response | Exception) -> None:
            if address is not HERE and _is_absent(result):
                self._absent_epoch, self._absent_until_ms = epoch, self._clock.monotonic_ms() + ABSENT_MS
                self._forward(request, following, reply, deadline_ms)
            elif _can_repeat(request, result) and self._clock.monotonic_ms() < deadline_ms:
                self._clock.call_later(RETRY_MS, partial(self._forward, request, following, reply, deadline_ms))
            elif isinstance(result, Response) and result.status in (401, 403) and address is not HERE:
                message = f"The primary refuses the requests of this node: give all nodes the same {VARIABLE}"
                reply.resolve(error_response(FORWARDING_FAILED, message))
            elif isinstance(result, Response) or address is HERE:
                reply.resolve(result)
            else:
                message = f"Error while forwarding the request to the primary: {result}"
                reply.resolve(error_response(FORWARDING_FAILED, message))

        if address is HERE:
            response: Response | Reply[Response] | Exception
            try:
                response = following(request)
            except Exception as error:
                response = without_frames(error)
            if isinstance(response, Reply):
                response.then(responded)
            else:
                responded(response)
            return
        self._client.send(address.host, address.port, request).then(responded)
