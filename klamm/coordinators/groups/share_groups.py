"""Serves the share group requests that also involve the share coordinator.

Each operation is written to the group's log before it is sent to the share coordinator, so that a new group coordinator
can finish it after a failover.
"""

from __future__ import annotations

import logging
from collections.abc import Callable, Iterable, Mapping
from typing import TYPE_CHECKING, Any, Protocol, TypeAlias, TypeVar

from klamm.coordinators.groups.share.share_group import ShareGroup
from klamm.coordinators.groups.share.share_heartbeat import HeartbeatResult, check_request, heartbeat_error
from klamm.coordinators.groups.share.share_offsets import Offsets, alter_error, delete_error, deleted
from klamm.coordinators.groups.share.share_partitions import NO_PARTITIONS, ByTopic
from klamm.coordinators.runtime.coordinator_record import Entry
from klamm.coordinators.shares.share_state import SharePartitionKey
from klamm.kproto import errors
from klamm.kproto.errors import KafkaError
from klamm.kproto.messages.alter_share_group_offsets import (
    AlterShareGroupOffsetsRequest,
    AlterShareGroupOffsetsResponse,
)
from klamm.kproto.messages.delete_share_group_offsets import (
    DeleteShareGroupOffsetsRequest,
    DeleteShareGroupOffsetsResponse,
)
from klamm.kproto.messages.delete_share_group_state import DeleteShareGroupStateRequest
from klamm.kproto.messages.initialize_share_group_state import InitializeShareGroupStateRequest
from klamm.kproto.messages.share_group_heartbeat import ShareGroupHeartbeatRequest, ShareGroupHeartbeatResponse
from klamm.kproto.request import RequestContext
from klamm.log.state_machine import Decision
from klamm.runtime.reply import Reply
from klamm.runtime.steps import Work, waited

if TYPE_CHECKING:
    from klamm.coordinators.groups.group_shard import GroupShard
    from klamm.coordinators.groups.heartbeats import Heartbeats
    from klamm.coordinators.runtime.coordinator_runtime import CoordinatorRuntime

log = logging.getLogger(__name__)

T = TypeVar("T")
Failures: TypeAlias = Mapping[tuple[bytes, int], Any]
"""Maps (topic id, partition) to the share coordinator's result, for the partitions that failed."""

_InitializedTopic = InitializeShareGroupStateRequest.InitializeStateData
_DeletedTopic = DeleteShareGroupStateRequest.DeleteStateData


class ShareStates(Protocol):
    """A client for the cluster's share coordinators."""

    def send(self, request: Any, is_needed: Callable[[SharePartitionKey], bool] = ..., /) -> Reply[Any]:
        """Send a share state request (API keys 83 to 87). The reply's response has an entry for every partition.

        Retries leave out the partitions for which `is_needed` returns False.
        """
        ...


class ShareGroups:
    """All share groups that this broker coordinates."""

    def __init__(
        self, runtime: CoordinatorRuntime[GroupShard], heartbeats: Heartbeats, states: Callable[[], ShareStates]
    ) -> None:
        """Create the handler. The callback `states` returns the share coordinator client.

        It is called only when a request needs that client.
        """
        self._runtime, self._heartbeats, self._states = runtime, heartbeats, states
        self._latest: dict[SharePartitionKey, object] = {}
        """The latest request that initializes or deletes each partition.

        Only the latest request may be retried. If an older request were retried after members have started consuming,
        it would reset or delete their acknowledgements.
        """
        self._new: set[SharePartitionKey] = set()
        """The partitions that are not initialized yet and whose topic is new to their share group."""

    # Members

    def heartbeat(
        self, context: RequestContext, request: ShareGroupHeartbeatRequest
    ) -> ShareGroupHeartbeatResponse | Reply[ShareGroupHeartbeatResponse]:
        """Serve ShareGroupHeartbeat. New partitions are initialized in the background."""
        try:
            check_request(request)
        except KafkaError as error:
            return heartbeat_error(error.code, error.message).response

        def respond(beat: HeartbeatResult) -> ShareGroupHeartbeatResponse:
            if beat.uninitialized:
                self._initialize(request.group_id, self._starts(request.group_id, beat.uninitialized), beat.state_epoch)
            return beat.response

        return self._heartbeats.serve(
            "share",
            context,
            request,
            lambda shard: shard.shares.members.heartbeat(context, request),
            heartbeat_error,
            respond,
        )

    def _starts(self, group_id: str, offsets: Offsets) -> Offsets:
        """Return the start offsets to send in an initialization request.

        The first request for a topic that is new to the group uses the start offset -1. When that request is retried,
        the topic no longer counts as new, so this method restores the -1.
        """
        starts: dict[bytes, dict[int, int]] = {}
        for topic_id, by_partition in offsets.items():
            for index, offset in by_partition.items():
                key = SharePartitionKey(group_id, topic_id, index)
                if offset < 0:
                    self._new.add(key)
                starts.setdefault(topic_id, {})[index] = -1 if key in self._new else offset
        return starts

    def _initialize(self, group_id: str, offsets: Offsets, state_epoch: int) -> Reply[Failures]:
        """Ask the share coordinator to initialize the partitions.

        The reply resolves to the partitions that failed, after the outcome has been written to the group's log.
        """
        request = InitializeShareGroupStateRequest(
            group_id=group_id,
            topics=[
                _InitializedTopic(
                    topic_id=topic_id,
                    partitions=[
                        _InitializedTopic.PartitionData(partition=index, state_epoch=state_epoch, start_offset=offset)
                        for index, offset in starts.items()
                    ],
                )
                for topic_id, starts in offsets.items()
            ],
        )

        def settle(failures: Failures, keys: list[SharePartitionKey]) -> Failures:
            done: dict[bytes, set[int]] = {}
            refused: dict[bytes, set[int]] = {}
            for key in keys:
                ended = refused if (key.topic_id, key.partition) in failures else done
                ended.setdefault(key.topic_id, set()).add(key.partition)
                if ended is done:
                    self._new.discard(key)
            if done:
                self._record(group_id, lambda shard: shard.shares.offsets.initialized(group_id, done))
            if refused:
                message = next(iter(failures.values())).error_message
                log.warning("cannot initialize partitions of share group %s: %s", group_id, message)
                self._record(group_id, lambda shard: shard.shares.offsets.refused(group_id, refused))
            return failures

        return self._send(request, offsets, settle)

    def _send(
        self,
        request: InitializeShareGroupStateRequest | DeleteShareGroupStateRequest,
        partitions: Mapping[bytes, Iterable[int]],
        settle: Callable[[Failures, list[SharePartitionKey]], T],
    ) -> Reply[T]:
        """Send a request. `settle` gets its failures, and the partitions for which it is still the latest."""
        group_id = request.group_id
        keys = [
            SharePartitionKey(group_id, topic_id, index) for topic_id in partitions for index in partitions[topic_id]
        ]
        shard = self._shard_of(
            group_id
        )  # if that has moved away and back, another broker may have sent a later request
        self._latest.update(dict.fromkeys(keys, request))

        def is_needed(key: SharePartitionKey) -> bool:
            return self._latest.get(key) is request and shard is not None and self._shard_of(group_id) is shard

        def on_response(response: Any) -> T:
            own = list(filter(is_needed, keys))
            for key in keys:
                if self._latest.get(key) is request:
                    del self._latest[key]
            return settle(_failures(response), own)

        return self._states().send(request, is_needed).map(on_response)

    def _record(self, group_id: str, command: Callable[[GroupShard], Decision[None, Entry]]) -> None:
        """Run `command`, which writes the outcome of a share coordinator request to the group's log.

        If the write fails, the next group coordinator repeats the request.
        """
        try:
            self._runtime.run(group_id, command)
        except KafkaError as error:
            log.info("cannot record the state of share group %s: %s", group_id, error)

    # Offsets

    def initialized(self, group_id: str) -> ByTopic:
        """Return the group's initialized partitions. Raises KafkaError if this broker is not its coordinator."""
        return self._runtime.shard(group_id).shares.offsets.partitions(group_id)

    def alter_offsets(self, request: AlterShareGroupOffsetsRequest) -> Work[AlterShareGroupOffsetsResponse]:
        """Serve AlterShareGroupOffsets. The group must be empty."""
        group_id = request.group_id
        response, offsets, state_epoch = yield from waited(
            self._runtime.execute(group_id, lambda shard: shard.shares.offsets.alter(request), alter_error)
        )
        if offsets:
            failures = yield self._initialize(group_id, offsets, state_epoch)
            for topic in response.responses:
                for partition in topic.partitions:
                    failure = failures.get((topic.topic_id, partition.partition_index))
                    if failure is not None:
                        partition.error_code, partition.error_message = failure.error_code, failure.error_message
        return response

    def delete_offsets(self, request: DeleteShareGroupOffsetsRequest) -> Work[DeleteShareGroupOffsetsResponse]:
        """Serve DeleteShareGroupOffsets. The group must be empty."""
        group_id = request.group_id
        response, partitions, names = yield from waited(
            self._runtime.execute(group_id, lambda shard: shard.shares.offsets.begin_deleting(request), delete_error)
        )
        if partitions:
            codes = yield self._delete_state(group_id, partitions)
            done = [topic_id for topic_id, code in codes.items() if not code]
            if done:
                yield from waited(
                    self._runtime.execute(
                        group_id, lambda shard: shard.shares.offsets.end_deleting(group_id, done), lambda _: None
                    )
                )
            response.responses[:0] = [
                deleted(names[topic_id], topic_id, code, errors.info(code).message if code else None)
                for topic_id, code in codes.items()
            ]
        return response

    def delete_states(self, group_ids: Iterable[str]) -> Work[dict[str, int]]:
        """Delete the share state of the share groups in `group_ids`, before the groups themselves are deleted.

        Return the error code of each group for which this failed. Those groups must not be deleted.
        """
        failed: dict[str, int] = {}
        for group_id in dict.fromkeys(group_ids):
            code = yield from self._delete_all_state(group_id)
            if code:
                log.warning("cannot delete share group %s: %s", group_id, errors.info(code).message)
                failed[group_id] = code
        return failed

    def _delete_all_state(self, group_id: str) -> Work[int]:
        """Delete all share state of one group, and return an error code."""
        if self._shard_of(group_id) is None:
            return errors.NONE
        partitions: ByTopic = yield from waited(
            self._runtime.execute(
                group_id, lambda shard: shard.shares.offsets.begin_deleting_all(group_id), lambda _: NO_PARTITIONS
            )
        )
        if not partitions:
            return errors.NONE
        codes = yield self._delete_state(group_id, partitions)
        return next(filter(None, codes.values()), errors.NONE)

    def _shard_of(self, group_id: str) -> GroupShard | None:
        """Return the shard of a share group, or None if this broker does not coordinate such a group."""
        try:
            shard = self._runtime.shard(group_id)
        except KafkaError:
            return None
        return shard if isinstance(shard.groups.get(group_id), ShareGroup) else None

    def _delete_state(self, group_id: str, partitions: ByTopic) -> Reply[dict[bytes, int]]:
        """Delete the partitions' share state. The reply resolves to an error code for each topic."""
        request = DeleteShareGroupStateRequest(
            group_id=group_id,
            topics=[
                _DeletedTopic(
                    topic_id=topic_id,
                    partitions=[_DeletedTopic.PartitionData(partition=index) for index in sorted(indexes)],
                )
                for topic_id, indexes in partitions.items()
            ],
        )

        def codes(failures: Failures, keys: list[SharePartitionKey]) -> dict[bytes, int]:
            by_topic = {topic_id: row.error_code for (topic_id, _), row in failures.items()}
            return {topic_id: by_topic.get(topic_id, errors.NONE) for topic_id in partitions}

        return self._send(request, partitions, codes)


def _failures(response: Any) -> Failures:
    return {
        (topic.topic_id, row.partition): row for topic in response.results for row in topic.partitions if row.error_code
    }
