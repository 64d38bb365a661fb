"""The group coordinator of one broker, which runs each request as a command on the group's shard.

A broker coordinates the groups whose `__consumer_offsets` partition it leads. Errors, including those that occur while
waiting for the commit, are converted to the API's error response.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Sequence
from functools import cached_property, partial
from typing import TYPE_CHECKING, Final, TypeVar

from klamm.coordinators.groups import GROUP_METADATA_TOPIC as GROUP_METADATA_TOPIC
from klamm.coordinators.groups.classic.classic_group import join_error
from klamm.coordinators.groups.classic.member_requests import sync_error
from klamm.coordinators.groups.group import DescribedGroup
from klamm.coordinators.groups.group_events import GroupEvents
from klamm.coordinators.groups.group_listing import (
    DeletedGroup,
    ListedGroup,
    described_error,
    group_filter,
    listed,
)
from klamm.coordinators.groups.group_records import GROUP_RECORD_TYPES
from klamm.coordinators.groups.group_settings import (
    GroupConfigCache,
    GroupSettings,
    GroupTimes,
    GroupValues,
    default_values,
)
from klamm.coordinators.groups.group_shard import GroupShard
from klamm.coordinators.groups.misplaced_groups import MisplacedGroups
from klamm.coordinators.groups.offsets.group_offsets import GroupOffsets, OffsetReader
from klamm.coordinators.groups.offsets.prepared_commit import PreparedCommit, commit_error
from klamm.coordinators.runtime.coordinator_log import CoordinatorPartition
from klamm.coordinators.runtime.coordinator_record import EndTransaction, Entry, Producer
from klamm.coordinators.runtime.coordinator_runtime import CoordinatorRuntime
from klamm.coordinators.runtime.shard import ShardSettings
from klamm.kproto import errors
from klamm.kproto.errors import KafkaError
from klamm.kproto.messages.heartbeat import HeartbeatRequest, HeartbeatResponse
from klamm.kproto.messages.join_group import JoinGroupRequest, JoinGroupResponse
from klamm.kproto.messages.leave_group import LeaveGroupRequest, LeaveGroupResponse
from klamm.kproto.messages.list_groups import ListGroupsResponse
from klamm.kproto.messages.offset_commit import OffsetCommitRequest, OffsetCommitResponse
from klamm.kproto.messages.offset_delete import OffsetDeleteRequest, OffsetDeleteResponse
from klamm.kproto.messages.sync_group import SyncGroupRequest, SyncGroupResponse
from klamm.kproto.request import RequestContext
from klamm.log.state_machine import Decision
from klamm.metadata.features import GROUP_VERSION, SHARE_VERSION, STREAMS_VERSION
from klamm.metadata.image.image import EMPTY, MetadataDelta, MetadataImage
from klamm.runtime.entropy import Entropy
from klamm.runtime.reply import Reply, gather, mapped
from klamm.runtime.runtime import Runtime
from klamm.runtime.steps import Scope, Work, in_parts
from klamm.system.descriptors import importing

if TYPE_CHECKING:
    from klamm.coordinators.groups.consumer.consumer_description import DescribedConsumerGroup
    from klamm.coordinators.groups.consumer_groups import ConsumerGroups
    from klamm.coordinators.groups.epoch_group import HiddenTopics
    from klamm.coordinators.groups.heartbeats import Heartbeats
    from klamm.coordinators.groups.share.share_description import DescribedShareGroup
    from klamm.coordinators.groups.share_groups import ShareGroups, ShareStates
    from klamm.coordinators.groups.streams.streams_description import DescribedStreamsGroup
    from klamm.coordinators.groups.streams_groups import StreamsGroups

R = TypeVar("R")

GROUPS_PER_STEP: Final = 50


def _no_share_states() -> ShareStates:
    """Raise COORDINATOR_NOT_AVAILABLE.

    This is the default `share_states` callback, which is used if the coordinator runs without a broker.
    """
    raise KafkaError(errors.COORDINATOR_NOT_AVAILABLE)


def _join_failed(code: int) -> JoinGroupResponse:
    return join_error(code, "")


def _heartbeat_failed(code: int) -> HeartbeatResponse:
    """Build a Heartbeat error response. As in Kafka, a heartbeat succeeds while the coordinator is loading."""
    return HeartbeatResponse(error_code=errors.NONE if code == errors.COORDINATOR_LOAD_IN_PROGRESS else code)


class GroupCoordinator:
    """Serves the requests for all groups that this broker coordinates."""

    def __init__(
        self,
        settings: GroupSettings,
        runtime: Runtime,
        entropy: Entropy,
        partition_count: Callable[[], int],
        image: Callable[[], MetadataImage] = lambda: EMPTY,
        group_values: GroupValues = default_values,
        hidden_topics: HiddenTopics = lambda context, names: (),
        share_states: Callable[[], ShareStates] = _no_share_states,
    ) -> None:
        """Create the coordinator.

        `partition_count` returns the number of `__consumer_offsets` partitions. `image` returns the current metadata
        image.
        """
        self._settings, self._kafka_clock, self._image = settings, runtime.kafka_clock, image
        self._steps = Scope(runtime.steps)
        self._clock, self._share_states = runtime.clock, share_states
        self._times = times = GroupConfigCache(group_values)
        self._misplaced = MisplacedGroups(lambda: self.runtime, partition_count)
        self.dissolved: set[str] = set()
        self.events = events = GroupEvents(runtime.kafka_clock)
        self.runtime: CoordinatorRuntime[GroupShard] = CoordinatorRuntime(
            ShardSettings(
                GROUP_METADATA_TOPIC,
                GROUP_RECORD_TYPES,
                settings.compression,
                settings.load_buffer_size_bytes,
                settings.commit_timeout_ms,
                settings.offsets_retention_check_interval_ms,
            ),
            lambda index, partition: GroupShard(
                settings,
                runtime,
                entropy,
                lambda: partition.high_watermark,
                times,
                hidden_topics,
                index,
                partial(self._misplaced.moves, index),
                events,
                self.dissolved,
            ),
            runtime,
            partition_count,
            image,
        )

    # Consumer, share and streams groups are imported on first use.

    @cached_property
    def consumers(self) -> ConsumerGroups:
        with importing():
            from klamm.coordinators.groups.consumer_groups import ConsumerGroups

        return ConsumerGroups(self._settings.consumer, self._heartbeats, self._steps)

    @cached_property
    def shares(self) -> ShareGroups:
        with importing():
            from klamm.coordinators.groups.share_groups import ShareGroups

        return ShareGroups(self.runtime, self._heartbeats, self._share_states)

    @cached_property
    def streams(self) -> StreamsGroups:
        with importing():
            from klamm.coordinators.groups.streams_groups import StreamsGroups

        return StreamsGroups(self._heartbeats)

    @cached_property
    def _heartbeats(self) -> Heartbeats:
        with importing():
            from klamm.coordinators.groups.heartbeats import Heartbeats

        def times(group_id: str, protocol: str) -> GroupTimes:
            return self._times.of(self._image(), group_id, protocol)

        return Heartbeats(self.runtime, times, self._clock, self._steps)

    # Life cycle

    def on_leadership(self, index: int, partition: CoordinatorPartition) -> None:
        """Start loading a `__consumer_offsets` partition that this broker now leads.

        Until the partition is loaded, requests for its groups fail with COORDINATOR_LOAD_IN_PROGRESS.
        """
        if not partition.is_empty:
            self._misplaced.unread.add(index)
        self.runtime.on_leadership(index, partition)

    def on_resigned(self, index: int) -> None:
        """Unload a partition that this broker no longer leads.

        Requests for its groups then fail with NOT_COORDINATOR.
        """
        self._misplaced.unread.discard(index)
        self.runtime.on_resigned(index)

    def on_image(self, delta: MetadataDelta, image: MetadataImage) -> None:
        """Pass a metadata change on to the shards."""
        self.runtime.on_image(delta, image)

    def close(self) -> None:
        """Unload all shards when the broker shuts down."""
        self._steps.close()
        self.runtime.close()

    def partition_for(self, group_id: str) -> int:
        """Return the `__consumer_offsets` partition that stores the group."""
        return self.runtime.partition_for(group_id)

    # Members

    def join(self, context: RequestContext, request: JoinGroupRequest) -> JoinGroupResponse | Reply[JoinGroupResponse]:
        """Serve JoinGroup. The response waits until the group's join phase ends."""
        settings, group_id = self._settings, request.group_id
        if not group_id:
            return join_error(errors.INVALID_GROUP_ID, request.member_id)
        if not settings.min_session_timeout_ms <= request.session_timeout_ms <= settings.max_session_timeout_ms:
            return join_error(errors.INVALID_SESSION_TIMEOUT, request.member_id)
        if not request.member_id:
            try:
                group = self.runtime.shard(group_id).groups.get(group_id)
                if group is None or (group.is_empty and group.type_name != "classic"):
                    self.runtime.run(group_id, lambda shard: shard.create_group(group_id))
            except KafkaError as error:
                return _join_failed(error.code)
        return self.runtime.execute(group_id, lambda shard: shard.join(context, request), _join_failed)

    def sync(self, request: SyncGroupRequest) -> SyncGroupResponse | Reply[SyncGroupResponse]:
        """Serve SyncGroup. The response waits for the leader's assignment."""
        if not request.group_id:
            return sync_error(errors.INVALID_GROUP_ID)
        return self.runtime.execute(request.group_id, lambda shard: shard.sync(request), sync_error)

    def heartbeat(self, request: HeartbeatRequest) -> HeartbeatResponse | Reply[HeartbeatResponse]:
        """Serve a classic Heartbeat."""
        if not request.group_id:
            return _heartbeat_failed(errors.INVALID_GROUP_ID)
        return self.runtime.execute(request.group_id, lambda shard: shard.heartbeat(request), _heartbeat_failed)

    def leave(self, request: LeaveGroupRequest) -> LeaveGroupResponse | Reply[LeaveGroupResponse]:
        """Serve LeaveGroup. The request must be in the format of version 3 and later, with a members array."""

        def failed(code: int) -> LeaveGroupResponse:
            if code != errors.UNKNOWN_MEMBER_ID:
                return LeaveGroupResponse(error_code=code)
            members = [
                LeaveGroupResponse.MemberResponse(
                    member_id=m.member_id, group_instance_id=m.group_instance_id, error_code=code
                )
                for m in request.members
            ]
            return LeaveGroupResponse(error_code=errors.NONE, members=members)

        if not request.group_id:
            return failed(errors.INVALID_GROUP_ID)
        return self.runtime.execute(request.group_id, lambda shard: shard.leave(request), failed)

    @property
    def serves_consumer_groups(self) -> bool:
        """Whether the broker's settings and the level of group.version allow the consumer protocol."""
        return self._settings.consumer.is_enabled and self._image().features.get(GROUP_VERSION, 0) >= 1

    @property
    def serves_share_groups(self) -> bool:
        """Whether the level of share.version enables share groups."""
        return self._image().features.get(SHARE_VERSION, 0) >= 1

    @property
    def serves_streams_groups(self) -> bool:
        """Whether the broker's settings and the level of streams.version allow the streams protocol."""
        return self._settings.streams.is_enabled and self._image().features.get(STREAMS_VERSION, 0) >= 1

    # Offsets

    def prepare_commit(self, request: OffsetCommitRequest) -> Work[PreparedCommit]:
        """Build an OffsetCommit's records and response in advance, so that `commit_offsets` finishes quickly.

        The work is split into short steps, so that it does not block the event loop.
        """
        return self._prepared(request).in_steps()

    def _prepared(self, request: OffsetCommitRequest) -> PreparedCommit:
        return PreparedCommit(request, self._kafka_clock.time_ms(), self._settings.offset_metadata_max_bytes)

    def commit_offsets(
        self, context: RequestContext, request: OffsetCommitRequest, prepared: PreparedCommit | None = None
    ) -> OffsetCommitResponse | Reply[OffsetCommitResponse]:
        """Serve OffsetCommit.

        The caller must have filled in the name of each topic in the request, and its id if that is known.
        """
        ready = prepared or self._prepared(request).at_once()
        return self.runtime.execute(
            request.group_id,
            lambda shard: shard.commit_offsets(context.api_version, request, ready),
            partial(commit_error, request),
        )

    def commit_in_transaction(
        self, api_version: int, request: OffsetCommitRequest, prepared: PreparedCommit | None, producer: Producer
    ) -> OffsetCommitResponse | Reply[OffsetCommitResponse]:
        """Serve a TxnOffsetCommit that was converted to an OffsetCommit.

        The caller must verify the transaction first.
        """
        ready = prepared or self._prepared(request).at_once()
        return self.runtime.execute(
            request.group_id,
            lambda shard: shard.offsets.commit_in_transaction(api_version, request, ready, producer),
            partial(commit_error, request),
        )

    def offsets(
        self, reader: OffsetReader, topics: Iterable[str] | None, require_stable: bool
    ) -> GroupOffsets | Reply[GroupOffsets]:
        """Serve OffsetFetch for one group: return its offsets for the named topics, or for all if `topics` is None."""

        def failed(code: int) -> GroupOffsets:
            # Consumers before 3.9 do not handle COORDINATOR_NOT_AVAILABLE here, but they retry on NOT_COORDINATOR.
            if code == errors.COORDINATOR_NOT_AVAILABLE and not self.runtime.is_closed:
                code = errors.NOT_COORDINATOR
            return GroupOffsets({}, error_code=code)

        group_id = reader.group_id
        if not self._misplaced.bring([group_id]):
            return failed(errors.COORDINATOR_LOAD_IN_PROGRESS)
        if require_stable or self.runtime.is_behind(group_id):
            return self.runtime.execute(
                group_id, lambda shard: shard.offsets.latest_offsets(reader, topics, require_stable), failed
            )
        return self.runtime.read(group_id, lambda shard: shard.offsets.committed_offsets(reader, topics), failed)

    def delete_offsets(self, request: OffsetDeleteRequest) -> OffsetDeleteResponse | Reply[OffsetDeleteResponse]:
        """Serve OffsetDelete."""

        def failed(code: int) -> OffsetDeleteResponse:
            return OffsetDeleteResponse(error_code=code, topics=[])

        if not request.group_id:
            return failed(errors.INVALID_GROUP_ID)
        if not self._misplaced.bring([request.group_id], is_deletion=True):
            return failed(errors.COORDINATOR_LOAD_IN_PROGRESS)
        return self.runtime.execute(request.group_id, lambda shard: shard.offsets.delete(request), failed)

    def end_transaction(self, index: int, end: EndTransaction) -> int | Reply[int]:
        """Commit or drop a producer's pending offsets in one `__consumer_offsets` partition. Return an error code."""
        return self.runtime.execute_at(index, lambda _: Decision(errors.NONE, [end]), lambda code: code)

    # Administration

    def describe_groups(self, context: RequestContext, group_ids: Sequence[str]) -> list[DescribedGroup]:
        """Serve DescribeGroups."""

        def describe(ids: list[str]) -> list[DescribedGroup]:
            if not self._misplaced.bring(ids):
                return [described_error(group_id, errors.COORDINATOR_LOAD_IN_PROGRESS) for group_id in ids]
            return self.runtime.read(
                ids[0],
                lambda shard: shard.listing.describe_groups(context.api_version, ids),
                lambda code: [described_error(group_id, code) for group_id in ids],
            )

        return [group for ids in self._by_partition(group_ids) for group in describe(ids)]

    def describe_consumer_groups(
        self, context: RequestContext, group_ids: Sequence[str]
    ) -> list[DescribedConsumerGroup] | Reply[list[DescribedConsumerGroup]]:
        """Serve ConsumerGroupDescribe."""
        with importing():
            from klamm.coordinators.groups.consumer.consumer_description import ConsumerDescription

        return self._describe(
            group_ids, lambda shard, ids: shard.consumers.description.describe(context, ids), ConsumerDescription.error
        )

    def describe_share_groups(
        self, context: RequestContext, group_ids: Sequence[str]
    ) -> list[DescribedShareGroup] | Reply[list[DescribedShareGroup]]:
        """Serve ShareGroupDescribe."""
        with importing():
            from klamm.coordinators.groups.share.share_description import ShareDescription

        return self._describe(
            group_ids, lambda shard, ids: shard.shares.description.describe(context, ids), ShareDescription.error
        )

    def describe_streams_groups(
        self, context: RequestContext, group_ids: Sequence[str]
    ) -> list[DescribedStreamsGroup] | Reply[list[DescribedStreamsGroup]]:
        """Serve StreamsGroupDescribe."""
        with importing():
            from klamm.coordinators.groups.streams.streams_description import StreamsDescription

        return self._describe(
            group_ids, lambda shard, ids: shard.streams.description.describe(context, ids), StreamsDescription.error
        )

    def _describe(
        self,
        group_ids: Sequence[str],
        describe: Callable[[GroupShard, list[str]], Decision[list[R], Entry]],
        failed: Callable[[str, int], R],
    ) -> list[R] | Reply[list[R]]:
        """Run `describe` on each group's shard.

        The results are delayed until the group state that they show is committed.
        """

        def ask(ids: list[str]) -> list[R] | Reply[list[R]]:
            return self.runtime.execute(
                ids[0], lambda shard: describe(shard, ids), lambda code: [failed(group_id, code) for group_id in ids]
            )

        return self._ask_each_partition(group_ids, ask)

    def list_groups(self, states: Sequence[str], types: Sequence[str]) -> Work[ListGroupsResponse]:
        """Serve ListGroups from all partitions that this broker leads."""
        if self.runtime.is_closed:
            return ListGroupsResponse(error_code=errors.COORDINATOR_NOT_AVAILABLE, groups=[])
        if not self.runtime.can_list:
            return ListGroupsResponse(error_code=errors.COORDINATOR_LOAD_IN_PROGRESS, groups=[])
        results: list[ListedGroup] = []
        matches = group_filter(states, types)
        for shard in self.runtime.shards:
            for groups in in_parts(shard.listing.committed(), GROUPS_PER_STEP):
                results += [listed(group) for group in groups if matches(group)]
                if len(groups) == GROUPS_PER_STEP:
                    yield
        return ListGroupsResponse(error_code=errors.NONE, groups=results)

    def delete_share_states(self, group_ids: Iterable[str]) -> Work[dict[str, int]]:
        """Delete the share coordinator's state for the share groups among `group_ids`.

        Return an error code for each group whose state could not be deleted.
        """

        def is_share_group(group_id: str) -> bool:
            try:
                group = self.runtime.shard(group_id).groups.get(group_id)
            except KafkaError:
                return False
            return group is not None and group.type_name == "share"

        share_ids = list(filter(is_share_group, group_ids))
        return (yield from self.shares.delete_states(share_ids)) if share_ids else {}

    def delete_groups(self, group_ids: Iterable[str]) -> list[DeletedGroup] | Reply[list[DeletedGroup]]:
        """Serve DeleteGroups, and return one result per distinct group.

        The caller must call `delete_share_states` first.
        """

        def delete(ids: list[str]) -> list[DeletedGroup] | Reply[list[DeletedGroup]]:
            if not self._misplaced.bring(ids, is_deletion=True):
                return [DeletedGroup(group_id=each, error_code=errors.COORDINATOR_LOAD_IN_PROGRESS) for each in ids]
            return self.runtime.execute(
                ids[0],
                lambda shard: shard.listing.delete_groups(ids),
                lambda code: [DeletedGroup(group_id=group_id, error_code=code) for group_id in ids],
            )

        return self._ask_each_partition(dict.fromkeys(group_ids), delete)

    def _ask_each_partition(
        self, group_ids: Iterable[str], ask: Callable[[list[str]], list[R] | Reply[list[R]]]
    ) -> list[R] | Reply[list[R]]:
        """Call `ask` once per partition with that partition's group ids, and concatenate the results."""
        results = gather([ask(ids) for ids in self._by_partition(group_ids)])
        return mapped(results, lambda parts: [result for part in parts for result in part])

    def _by_partition(self, group_ids: Iterable[str]) -> Iterable[list[str]]:
        by_partition: dict[int, list[str]] = {}
        for group_id in group_ids:
            by_partition.setdefault(self.partition_for(group_id), []).append(group_id)
        return by_partition.values()
