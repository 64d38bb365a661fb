"""The Python side of the native fast path for Produce requests, which runs before the dispatcher.

The native code either completes a request, with the same response and log bytes as the Python path, or declines the
request before it changes a log. Only `confirms` can precede a decline, and Python's path repeats it without a further
effect. `klamm/native/produce.c` defines which requests qualify. The native code reads the slots of `ProduceShortcut`
directly, so that it rarely has to call into Python.
"""

from __future__ import annotations

import struct
from functools import partial
from typing import TYPE_CHECKING, Any, Final

from klamm.kproto import apis
from klamm.kproto.messages.produce import ProduceResponse
from klamm.log.disk.disk import RealFile
from klamm.log.partition.record_checks import open_small
from klamm.server.handlers.produce import ADDS_SINCE, IDS_SINCE, name_leaders
from klamm.server.network.responses import encode_response
from klamm.server.replication.pending_produce import Ends, FollowerWait

if TYPE_CHECKING:
    from collections.abc import Callable

    from klamm.server.broker import Broker
    from klamm.server.network.connection import Connection
    from klamm.server.network.header_policies import HeaderPolicies
    from klamm.server.network.responses import Encoded
    from klamm.server.network.routes import KnownHeader, Resources

_SIZE_AND_CORRELATION_ID: Final = struct.Struct(">ii")


class ProduceShortcut:
    """The state that the native code needs to serve the Produce requests of one connection that share a header."""

    __slots__ = (
        "_expect", "_policies", "broker", "fd", "header", "log", "now_ms", "open_small", "partitions", "real_file",
        "size_max", "unsent_bytes",
    )  # fmt: skip

    def __init__(self, broker: Broker, policies: HeaderPolicies, header: KnownHeader, connection: Connection) -> None:
        self.broker, self._policies, self.header = broker, policies, header
        self.now_ms = broker.kafka_clock.time_ms
        self.partitions = broker.replicas.led(by_id=header.version >= IDS_SINCE)
        self.size_max, self.fd = connection.request_size_max, connection.fd
        if connection.transport is not None and self.fd >= 0:
            self.unsent_bytes = connection.transport.get_write_buffer_size
        self.open_small, self.real_file = open_small, RealFile
        self.log, self._expect = connection.log, connection.expect

    def is_undisturbed(self) -> bool:
        """Return whether no quota, fault rule or observer applies. Native code calls this if the node has policies."""
        return self._policies.undisturbed(self.header, has_topic_check=True) is not None

    def allows_topic(self, topic: Resources) -> bool:
        """Return whether ACLs allow `topic` and fault rules spare it. Native code calls this if there are policies."""
        header = self.header
        authorizer, _, faults, _ = header.policies
        if faults is not None and not faults.spares(header, topic):
            return False
        return authorizer is None or self._policies.allows_topic(header, topic)

    def confirms(self, transactional_id: str, producer: tuple[int, int], partitions: list[tuple[str, int]]) -> bool:
        """Return whether this broker's coordinator has added or verified the partitions of a transaction right now."""
        verification, adds = self.broker.verification, self.header.version >= ADDS_SINCE
        if verification.has_queued:  # a new batch must not overtake those of its producer
            return False
        return verification.confirms_here(transactional_id, producer, frozenset(partitions), adds)

    def wait(self, response: bytes, ends: Ends, timeout_ms: int) -> None:
        """Send `response`, a whole frame, once the followers have its batches. Native code calls this for acks=all."""
        FollowerWait(ends, self.broker.clock, timeout_ms).then(
            partial(self._respond, self._expect(apis.PRODUCE), response)
        )

    def _respond(self, send: Callable[[Encoded], None], response: bytes, codes: Any) -> None:
        """Send `response` as it is, or encode it again with the error codes from a `FollowerWait`."""
        if not any(codes):
            send([response])
            return
        header = self.header
        has_tags = header.version >= header.route.tagged_from
        _, correlation_id = _SIZE_AND_CORRELATION_ID.unpack_from(response)
        body_at = _SIZE_AND_CORRELATION_ID.size + (1 if has_tags else 0)
        failed = ProduceResponse.decode(response[body_at:], header.version)
        results = [result for topic in failed.responses for result in topic.partition_responses]
        for result, code in zip(results, codes, strict=True):
            result.error_code = code
        name_leaders(failed, self.broker, header.context)
        if (watch := self.broker.request_counts.watch) is not None:
            watch(header.context, failed)
        send(encode_response(failed, header.version, correlation_id, has_tags))
