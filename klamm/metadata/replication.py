"""Executes the effects of the Raft core that involve other replicas: requests, responses, and the follower's log.

This module is separate from `metadata_log.py` so that a single node, which never needs it, starts faster.
"""

from __future__ import annotations

import logging
import math
from collections.abc import Callable
from contextlib import suppress
from typing import TYPE_CHECKING, Any

from klamm.client.channel import Channel, Channels
from klamm.kproto import errors
from klamm.kproto.errors import KafkaError, ProtocolError
from klamm.kproto.messages.api_versions import ApiVersionsRequest, ApiVersionsResponse
from klamm.kproto.messages.fetch_snapshot import FetchSnapshotRequest, FetchSnapshotResponse
from klamm.kproto.messages.update_raft_voter import UpdateRaftVoterRequest
from klamm.kproto.schema import Message, RecordBytes
from klamm.log.disk.log_dir import FileInUse
from klamm.metadata.features import KRAFT_VERSION, VersionRange
from klamm.metadata.raft import messages as m
from klamm.metadata.raft import wire
from klamm.metadata.raft.connections import RaftNode
from klamm.metadata.raft.log_index import OffsetAndEpoch
from klamm.metadata.raft.replica_events import (
    AppendFetched,
    Effect,
    Input,
    RequestFailed,
    RequestReceived,
    ResponseReceived,
    SendRequest,
    SendResponse,
    SnapshotLoaded,
    Truncate,
    WriteSnapshot,
)
from klamm.metadata.snapshot_file import Snapshot, decode_snapshot, file_name
from klamm.runtime.reply import Reply

if TYPE_CHECKING:
    from klamm.client.channel import Traffic
    from klamm.log.disk.disk import File
    from klamm.metadata.metadata_log import MetadataLog

_logger = logging.getLogger(__name__)

_UNREACHABLE = (errors.NETWORK_EXCEPTION, errors.REQUEST_TIMED_OUT)
"""The error codes for a lost connection and a timeout.

They are reported to the core as BROKER_NOT_AVAILABLE, as in Kafka.
"""
_REFUSED = "%s:%d refuses requests of this node: super.users must contain its user (User:ANONYMOUS for PLAINTEXT)"
_PART_SUFFIX = ".part"
_READ_ERROR_PAUSE_MS = 500.0
_READ_ERROR_INTERVAL_MS = 30_000.0
"""The shortest time between two log lines about failed reads."""


class MetadataReplication:
    """Replicates the metadata log. `replaced(id, snapshot)` is called when a fetched snapshot has replaced the log."""

    def __init__(
        self,
        metadata_log: MetadataLog,
        channels: Channels,
        cluster_id: str,
        replaced: Callable[[OffsetAndEpoch, Snapshot], None],
    ) -> None:
        self._metadata_log = metadata_log
        self._log = metadata_log.log
        self._channels = channels
        self._cluster_id = cluster_id
        self._replaced = replaced
        raft = metadata_log.raft
        self._client_id = f"raft-client-{raft.node_id}"
        self._settings = raft.settings
        self._channels_by_address: dict[tuple[str, int], Channel] = {}
        self._pending: dict[int, Reply[Message]] = {}
        self._request_id = 0
        self._refused_by: set[RaftNode] = set()
        """The replicas whose authorization failure has already been logged."""
        self._next_read_error_ms = -math.inf
        self._part: File | None = None
        self._loaded: tuple[OffsetAndEpoch, Snapshot] | None = None

    @property
    def traffic(self) -> list[Traffic]:
        """The traffic counters of the channels to other replicas."""
        return [channel.traffic for channel in self._channels_by_address.values()]

    def close(self) -> None:
        for channel in self._channels_by_address.values():
            channel.close()
        for reply in self._pending.values():
            reply.resolve(KafkaError(errors.NOT_CONTROLLER))
        self._pending.clear()

    def perform(self, effect: Effect) -> None:
        """Execute one effect. Raises KafkaError if the disk fails."""
        if isinstance(effect, SendRequest):
            self._send_request(effect)
        elif isinstance(effect, SendResponse):
            self._send_response(effect)
        elif isinstance(effect, AppendFetched):
            for batch in effect.batches:
                assert isinstance(batch.data, bytes | memoryview)
                self._log.append_as_follower(batch.data)
            self._log.log_dir.writer.drain()  # a Commit follows at once and reads them
            raft = self._metadata_log.raft
            if raft.is_voter or raft.settings.can_become_voter:
                self._metadata_log.sync_soon()
        elif isinstance(effect, Truncate):
            self._truncate(effect)
        elif isinstance(effect, WriteSnapshot):
            self._write_snapshot(effect)
        else:
            raise TypeError(f"unexpected effect {type(effect).__name__}")

    # -- requests to other replicas --

    def _send_request(self, effect: SendRequest) -> None:
        request_id, node = effect.request_id, effect.node
        channel = self._channels_by_address.get((node.host, node.port))
        if channel is None:
            channel = self._channels_by_address[node.host, node.port] = Channel(
                self._channels,
                node.host,
                node.port,
                client_id=self._client_id,
                request_timeout_ms=self._settings.request_timeout_ms,
            )
        request: Message
        timeout_ms: float = self._settings.request_timeout_ms
        if isinstance(effect.message, m.ApiVersionsRequest):
            request = ApiVersionsRequest(client_software_name="klamm", client_software_version="1")
        else:
            request = wire.request_message(effect.message, self._cluster_id)
        if isinstance(effect.message, m.FetchRequest):
            timeout_ms += effect.message.max_wait_ms
        reply = channel.send(request, timeout_ms=timeout_ms)
        reply.then(lambda result: self._handle_response(request_id, node, result))

    def _handle_response(self, request_id: int, node: RaftNode, result: Message | Exception) -> None:
        event: Input
        try:
            if isinstance(result, Exception):
                raise result
            if isinstance(result, ApiVersionsResponse):
                event = ResponseReceived(request_id, _kraft_versions(result))
            else:
                event = ResponseReceived(request_id, wire.read_response(result, self._settings.listener_name))
        except KafkaError as error:
            if error.code == errors.CLUSTER_AUTHORIZATION_FAILED and node not in self._refused_by:
                self._refused_by.add(node)
                _logger.warning(_REFUSED, node.host, node.port)
            event = RequestFailed(request_id, errors.BROKER_NOT_AVAILABLE if error.code in _UNREACHABLE else error.code)
        except ProtocolError as error:
            _logger.warning("invalid response from another controller: %s", error)
            event = RequestFailed(request_id, errors.UNKNOWN_SERVER_ERROR)
        try:
            self._metadata_log.step(event)
        except KafkaError as error:
            _logger.error("cannot replicate the metadata log: %s", error)

    # -- requests to this replica --

    def request(self, message: Message, listener_name: str) -> Reply[Message]:
        """Serve a request of another replica or a tool. Raises KafkaError if the whole request fails."""
        try:
            value = wire.read_request(message, self._cluster_id)
        except KafkaError as error:
            if isinstance(message, FetchSnapshotRequest) and error.code == errors.UNKNOWN_TOPIC_OR_PARTITION:
                reply: Reply[Message] = Reply()
                reply.resolve(_unknown_partitions(message))
                return reply
            if isinstance(message, UpdateRaftVoterRequest):  # its response names the leader even with an error
                reply = Reply()
                hint = self._metadata_log.raft.hint(listener_name)
                reply.resolve(wire.response_message(m.UpdateRaftVoterResponse(hint, error.code)))
                return reply
            raise
        self._request_id += 1
        reply = self._pending[self._request_id] = Reply()
        try:
            self._metadata_log.step(RequestReceived(self._request_id, value, listener_name))
        except KafkaError:
            self._pending.pop(self._request_id, None)
            raise
        return reply

    def _send_response(self, effect: SendResponse) -> None:
        reply = self._pending.pop(effect.request_id, None)
        if reply is None:
            return
        value = effect.message
        data: RecordBytes = b""
        try:
            if isinstance(value, m.FetchResponse) and isinstance(value.records, m.Read):
                offset, end_offset, max_bytes = value.records
                end_offset = min(end_offset, self._log.log_end_offset)
                if offset < end_offset:
                    data = self._log.read(offset, max_bytes, min_one=True, max_offset=end_offset, copied=True).data
            elif isinstance(value, m.FetchSnapshotResponse) and isinstance(value.data, m.ReadSnapshot):
                part = value.data
                data = self._log.log_dir.disk.read_part(self._path(part.snapshot_id), part.position, part.max_bytes)
        except (KafkaError, OSError) as error:
            self._read_failed(reply, error)
            return
        reply.resolve(wire.response_message(value, data))

    def _read_failed(self, reply: Reply[Message], error: Exception) -> None:
        """Fail a fetch whose records could not be read.

        The error response is delayed, because the other replica retries immediately and the read is likely to fail
        again.
        """
        clock = self._channels.clock
        if (now_ms := clock.monotonic_ms()) >= self._next_read_error_ms:
            self._next_read_error_ms = now_ms + _READ_ERROR_INTERVAL_MS
            _logger.error("cannot read the metadata log for another replica: %s", error)
        clock.call_later(_READ_ERROR_PAUSE_MS, lambda: reply.resolve(KafkaError(errors.KAFKA_STORAGE_ERROR)))

    # -- the follower's log --

    def _truncate(self, effect: Truncate) -> None:
        if self._log.has_pending_writes:
            self._log.log_dir.writer.drain()  # batches that it appended as leader
        if not effect.is_full:
            with suppress(FileInUse):  # the files are cut before the next effect
                self._log.truncate_to(effect.offset)
            return
        with suppress(FileInUse):
            self._log.truncate_fully(effect.offset)
        loaded, self._loaded = self._loaded, None
        assert loaded is not None
        snapshot_id, content = loaded
        assert snapshot_id.offset == effect.offset
        self._replaced(snapshot_id, content)

    def _write_snapshot(self, effect: WriteSnapshot) -> None:
        disk = self._log.log_dir.disk
        snapshot_id = effect.snapshot_id
        path = self._path(snapshot_id)
        try:
            if effect.position == 0:
                self._close_part()
                disk.remove(path + _PART_SUFFIX)
                self._part = disk.open(path + _PART_SUFFIX, create=True)
            if self._part is not None:  # None on a retry after the file was in use
                self._part.pwrite(effect.data, effect.position)
                if not effect.is_last:
                    return
                self._part.fsync()
                self._close_part()
            size_bytes = disk.size(path + _PART_SUFFIX)
            content = decode_snapshot(disk.read(path + _PART_SUFFIX), path)
            disk.rename(path + _PART_SUFFIX, path)
            disk.fsync_directory(self._log.directory)
            disk.protect(path)
        except ProtocolError as error:
            self._metadata_log.fail(f"cannot read the leader's snapshot: {error}")
            return
        except OSError as error:
            raise self._log.log_dir.fail(error) from error
        self._loaded = snapshot_id, content
        loaded = SnapshotLoaded(snapshot_id, size_bytes, content.kraft_version, content.voters)
        self._metadata_log.step(loaded)

    def _close_part(self) -> None:
        part, self._part = self._part, None
        if part is not None:
            part.close()

    def _path(self, snapshot_id: OffsetAndEpoch) -> str:
        return f"{self._log.directory}/{file_name(snapshot_id)}"


def _kraft_versions(response: ApiVersionsResponse) -> m.ApiVersionsResponse:
    for feature in response.supported_features:
        if feature.name == KRAFT_VERSION:
            return m.ApiVersionsResponse(VersionRange(feature.min_version, feature.max_version), response.error_code)
    return m.ApiVersionsResponse(None, response.error_code)


def _unknown_partitions(request: FetchSnapshotRequest) -> FetchSnapshotResponse:
    """Build the FetchSnapshot response for partitions other than the metadata partition.

    As in Kafka, each partition's entry has the error.
    """
    of: Any = FetchSnapshotResponse.TopicSnapshot
    topics = [
        of(
            name=topic.name,
            partitions=[
                of.PartitionSnapshot(
                    index=row.partition,
                    error_code=errors.UNKNOWN_TOPIC_OR_PARTITION,
                    snapshot_id=of.PartitionSnapshot.SnapshotId(end_offset=0, epoch=0),
                    size=0,
                    position=0,
                    unaligned_records=b"",
                )
                for row in topic.partitions
            ],
        )
        for topic in request.topics
    ]
    return FetchSnapshotResponse(error_code=errors.NONE, topics=topics)
