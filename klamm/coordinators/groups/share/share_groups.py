"""Requests for share groups that need the share coordinator, too.

The group's log has what is requested there before it is sent, so that another coordinator of the group can go on.
"""

from __future__ import annotations

import logging
from collections.abc import Callable, Iterable, Mapping
from typing import TYPE_CHECKING, Any, Protocol, TypeAlias

from klamm.coordinators.groups.share.share_group import ShareGroup
from klamm.coordinators.groups.share.share_heartbeat import Heartbeat, check_request, heartbeat_error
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

Failures: TypeAlias = Mapping[tuple[bytes, int], Any]
"""Topic id and partition -> the result of the share coordinator, with an error."""

_InitializedTopic = InitializeShareGroupStateRequest.InitializeStateData
_DeletedTopic = DeleteShareGroupStateRequest.DeleteStateData


class ShareStates(Protocol):
    """The share coordinators of the cluster."""

    def send(self, request: Any, is_needed: Callable[[SharePartitionKey], bool] = ..., /) -> Reply[Any]:
        """`request` is one of the APIs 83 to 87. Resolves with its response; every partition has a row.

        It is not repeated for partitions that are not needed any more.
        """
        ...


class ShareGroups:
    """All share groups that this broker coordinates."""

    def __init__(
        self, runtime: CoordinatorRuntime[GroupShard], heartbeats: Heartbeats, states: Callable[[], ShareStates]
    ) -> None:
        """`states` is called when a share group needs it."""
        self._runtime, self._heartbeats, self._states = runtime, heartbeats, states
        self._initializing: dict[SharePartitionKey, InitializeShareGroupStateRequest] = {}
        """The newest request for each partition. Earlier ones count no more: if one was repeated after members have
        begun to read, it would reset what they have acknowledged."""
        self._new: set[SharePartitionKey] = set()
        """Partitions of topics that are new to their group, until they are initialized."""

    # Members

    def heartbeat(
        self, context: RequestContext, request: ShareGroupHeartbeatRequest
    ) -> ShareGroupHeartbeatResponse | Reply[ShareGroupHeartbeatResponse]:
        """ShareGroupHeartbeat. New partitions are initialized after the response."""
        try:
            check_request(request)
        except KafkaError as error:
            return heartbeat_error(error.code, error.message).response

        def respond(beat: Heartbeat) -> ShareGroupHeartbeatResponse:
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
        """A repeated request has the start offsets of the first one, although the group knows the topic by then."""
        starts: dict[bytes, dict[int, int]] = {}
        for topic_id, found in offsets.items():
            for index, offset in found.items():
                key = SharePartitionKey(group_id, topic_id, index)
                if offset < 0:
                    self._new.add(key)
                starts.setdefault(topic_id, {})[index] = -1 if key in self._new else offset
        return starts

    def _initialize(self, group_id: str, offsets: Offsets, state_epoch: int) -> Reply[Failures]:
        """Initialize the state of partitions. Resolves with the failures once the group has the result."""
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

        keys = [
            SharePartitionKey(group_id, topic_id, index) for topic_id, starts in offsets.items() for index in starts
        ]
        newest = self._initializing
        newest.update(dict.fromkeys(keys, request))

        def is_needed(key: SharePartitionKey) -> bool:
            return newest.get(key) is request and self._is_here(group_id)

        def settle(response: Any) -> Failures:
            failures = _failures(response)
            done: dict[bytes, set[int]] = {}
            refused: dict[bytes, set[int]] = {}
            for key in keys:
                if newest.get(key) is request:
                    del newest[key]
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

        return self._states().send(request, is_needed).map(settle)

    def _record(self, group_id: str, command: Callable[[GroupShard], Decision[None, Entry]]) -> None:
        """Record what the share coordinator has done. If another broker has the group by now, it requests it again."""
        try:
            self._runtime.run(group_id, command)
        except KafkaError as error:
            log.info("cannot record the state of share group %s: %s", group_id, error)

    # Offsets

    def initialized(self, group_id: str) -> ByTopic:
        """The partitions with a start offset. Raises KafkaError if this broker does not coordinate the group."""
        return self._runtime.shard(group_id).shares.offsets.partitions(group_id)

    def alter_offsets(self, request: AlterShareGroupOffsetsRequest) -> Work[AlterShareGroupOffsetsResponse]:
        """AlterShareGroupOffsets, for a group without members."""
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
        """DeleteShareGroupOffsets, for a group without members."""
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
        """Delete the state of the share groups among `group_ids`, before the groups themselves are deleted.

        Returns the error codes of those that must stay.
        """
        failed: dict[str, int] = {}
        for group_id in dict.fromkeys(group_ids):
            code = yield from self._delete_all_state(group_id)
            if code:
                log.warning("cannot delete share group %s: %s", group_id, errors.info(code).message)
                failed[group_id] = code
        return failed

    def _delete_all_state(self, group_id: str) -> Work[int]:
        """Returns an error code."""
        if not self._is_here(group_id):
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

    def _is_here(self, group_id: str) -> bool:
        try:
            return isinstance(self._runtime.shard(group_id).groups.get(group_id), ShareGroup)
        except KafkaError:
            return False

    def _delete_state(self, group_id: str, partitions: ByTopic) -> Reply[dict[bytes, int]]:
        """Delete the state of partitions. Resolves with an error code for each topic."""
        request = DeleteShareGroupStateRequest(
            group_id=group_id,
            topics=[
                _DeletedTopic(
                    topic_id=topic_id,
                    partitions=[_DeletedTopic.PartitionData(partition=index) for index in sorted(found)],
                )
                for topic_id, found in partitions.items()
            ],
        )

        def codes(response: Any) -> dict[bytes, int]:
            failures = {topic_id: row.error_code for (topic_id, _), row in _failures(response).items()}
            return {topic_id: failures.get(topic_id, errors.NONE) for topic_id in partitions}

        return self._states().send(request).map(codes)


def _failures(response: Any) -> Failures:
    return {
        (topic.topic_id, row.partition): row for topic in response.results for row in topic.partitions if row.error_code
    }
