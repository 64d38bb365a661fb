"""Moves and deletes the offsets of groups."""

from __future__ import annotations

from typing import TYPE_CHECKING, Any, Final

from klamm.console.errors import ConsoleError, check, refused
from klamm.console.parameters import time_of
from klamm.coordinators.groups.group_coordinator import GROUP_METADATA_TOPIC
from klamm.kproto import errors
from klamm.kproto.messages.alter_share_group_offsets import AlterShareGroupOffsetsRequest
from klamm.kproto.messages.delete_groups import DeleteGroupsRequest
from klamm.kproto.messages.delete_share_group_offsets import DeleteShareGroupOffsetsRequest
from klamm.kproto.messages.offset_commit import OffsetCommitRequest
from klamm.kproto.messages.offset_delete import OffsetDeleteRequest
from klamm.server.cluster_client import EARLIEST, LATEST

if TYPE_CHECKING:
    from klamm.console.cluster import Cluster, TopicIndex
    from klamm.console.groups import Groups
    from klamm.console.parameters import Parameters
    from klamm.runtime.steps import Work

Json = dict[str, Any]

_LOADING_MS, _RETRY_MS = 5000.0, 20.0
_LOADING: Final = frozenset(
    {errors.COORDINATOR_LOAD_IN_PROGRESS, errors.COORDINATOR_NOT_AVAILABLE, errors.NOT_COORDINATOR}
)
"""The coordinator of a new group may not be ready yet."""

_HAS_MEMBERS: Final = frozenset(
    {errors.UNKNOWN_MEMBER_ID, errors.NON_EMPTY_GROUP, errors.GROUP_SUBSCRIBED_TO_TOPIC, errors.STALE_MEMBER_EPOCH}
)


class GroupChanges:
    def __init__(self, cluster: Cluster, groups: Groups) -> None:
        self._cluster, self._groups = cluster, groups

    def reset(self, parameters: Parameters) -> Work[Json]:
        """Move offsets in a topic to `earliest`, `latest`, `offset:N`, `time:T` or `by:N`; with `preview` only show it.

        A group that does not exist yet is created.
        """
        group_id, topic = parameters.text("group"), self._cluster.topic(parameters.text("topic"))
        indexes = parameters.numbers("partitions") or sorted(topic.partitions)
        kind = yield from self._kind(group_id)
        present = {} if kind is None else (yield from self._groups.committed(group_id, kind))
        keys = [(topic.name, index) for index in indexes]
        after = yield from self._targets(keys, parameters.text("to"), {key: row.offset for key, row in present.items()})
        rows = [
            {
                "topic": key[0],
                "partition": key[1],
                "before": present[key].offset if key in present else None,
                "after": after[key],
            }
            for key in keys
            if key in after
        ]
        if not parameters.flag("preview"):
            yield from (self._alter_share if kind == "share" else self._commit)(group_id, after)
        return {"group": group_id, "offsets": rows}

    def _kind(self, group_id: str) -> Work[str | None]:
        listed = (yield from self._groups.all()).get(group_id)
        return None if listed is None else listed.group_type

    def _targets(self, keys: list[TopicIndex], to: str, present: dict[TopicIndex, int]) -> Work[dict[TopicIndex, int]]:
        """The new offsets, within those of the log."""
        starts = yield from self._cluster.offsets(keys, EARLIEST)
        ends = yield from self._cluster.offsets(keys, LATEST)
        name, _, text = to.partition(":")
        known = [key for key in keys if key in starts and key in ends]
        if name in ("earliest", "latest") and not text:
            return {key: (starts if name == "earliest" else ends)[key].offset for key in known}
        if name == "time":
            found = yield from self._cluster.offsets(known, time_of(text))
            return {
                key: found[key].offset if key in found and found[key].offset >= 0 else ends[key].offset for key in known
            }
        if name not in ("offset", "by") or not text.removeprefix("-").isdecimal() or len(text) > 19:
            raise ConsoleError(400, f"{to!r} is not a position: use earliest, latest, offset:N, time:T or by:N")
        wanted = {key: int(text) + (present.get(key, ends[key].offset) if name == "by" else 0) for key in known}
        return {key: min(max(offset, starts[key].offset), ends[key].offset) for key, offset in wanted.items()}

    def _commit(self, group_id: str, offsets: dict[TopicIndex, int]) -> Work[None]:
        if GROUP_METADATA_TOPIC not in self._cluster.image.topics.by_name:
            yield from self._cluster.broker.topics.create([GROUP_METADATA_TOPIC])
        topic_class = OffsetCommitRequest.OffsetCommitRequestTopic
        topics: dict[str, Any] = {}
        for (name, index), offset in offsets.items():
            if name not in topics:
                topics[name] = topic_class(name=name, topic_id=self._cluster.topic(name).topic_id, partitions=[])
            topics[name].partitions.append(
                topic_class.OffsetCommitRequestPartition(
                    partition_index=index, committed_offset=offset, committed_metadata=""
                )
            )
        request = OffsetCommitRequest(group_id=group_id, topics=list(topics.values()))
        end_ms = self._cluster.broker.clock.monotonic_ms() + _LOADING_MS
        while True:
            response = yield from self._cluster.ask_coordinator(group_id, request)
            codes = {row.error_code for topic in response.topics for row in topic.partitions}
            if not codes & _LOADING or self._cluster.broker.clock.monotonic_ms() >= end_ms:
                break
            yield self._cluster.delay(_RETRY_MS)
        for code in codes:
            _check(code)

    def _alter_share(self, group_id: str, offsets: dict[TopicIndex, int]) -> Work[None]:
        topic_class = AlterShareGroupOffsetsRequest.AlterShareGroupOffsetsRequestTopic
        topics: dict[str, Any] = {}
        for (name, index), offset in offsets.items():
            topic = topics.setdefault(name, topic_class(topic_name=name, partitions=[]))
            topic.partitions.append(
                topic_class.AlterShareGroupOffsetsRequestPartition(partition_index=index, start_offset=offset)
            )
        request = AlterShareGroupOffsetsRequest(group_id=group_id, topics=list(topics.values()))
        response = yield from self._cluster.ask_coordinator(group_id, request)
        _check(response.error_code, response.error_message)
        for topic in response.responses:
            for row in topic.partitions:
                _check(row.error_code, row.error_message)

    def forget_topic(self, parameters: Parameters) -> Work[Json]:
        """Delete the offsets of a group in one topic."""
        group_id, name = parameters.text("group"), parameters.text("topic")
        kind = yield from self._kind(group_id)
        if kind is None:
            raise ConsoleError(404, f"there is no group {group_id!r}")
        if kind == "share":
            share_class = DeleteShareGroupOffsetsRequest.DeleteShareGroupOffsetsRequestTopic
            share = DeleteShareGroupOffsetsRequest(group_id=group_id, topics=[share_class(topic_name=name)])
            response = yield from self._cluster.ask_coordinator(group_id, share)
            _check(response.error_code, response.error_message)
            return {"group": group_id}
        present = yield from self._groups.committed(group_id, kind)
        topic_class = OffsetDeleteRequest.OffsetDeleteRequestTopic
        partitions = [
            topic_class.OffsetDeleteRequestPartition(partition_index=index) for topic, index in present if topic == name
        ]
        request = OffsetDeleteRequest(group_id=group_id, topics=[topic_class(name=name, partitions=partitions)])
        response = yield from self._cluster.ask_coordinator(group_id, request)
        _check(response.error_code)
        for topic in response.topics:
            for row in topic.partitions:
                _check(row.error_code)
        return {"group": group_id}

    def delete(self, parameters: Parameters) -> Work[Json]:
        group_id = parameters.text("group")
        response = yield from self._cluster.ask_coordinator(group_id, DeleteGroupsRequest(groups_names=[group_id]))
        (result,) = response.results
        _check(result.error_code, result.error_message)
        return {"group": group_id}


def _check(code: int, message: str | None = None) -> None:
    if code in _HAS_MEMBERS:
        raise ConsoleError(409, "the group has members: stop them first")
    if code == errors.GROUP_ID_NOT_FOUND:
        raise refused(code, "there is no such group")
    check(code, message)
