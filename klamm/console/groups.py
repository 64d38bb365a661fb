"""Groups with their members, offsets and lag."""

from __future__ import annotations

from typing import TYPE_CHECKING, Any, Final, NamedTuple

from klamm.console.batch_reader import batches
from klamm.console.errors import ConsoleError, check
from klamm.console.group_members import describe_group
from klamm.kproto.messages.describe_share_group_offsets import DescribeShareGroupOffsetsRequest
from klamm.kproto.messages.list_groups import ListGroupsRequest
from klamm.kproto.messages.offset_fetch import OffsetFetchRequest
from klamm.server.cluster_client import EARLIEST, LATEST

if TYPE_CHECKING:
    from klamm.console.cluster import Cluster, TopicIndex
    from klamm.console.parameters import Parameters
    from klamm.runtime.steps import Work

Json = dict[str, Any]

ROWS_MAX: Final = 500
_TIMED_MAX: Final = 100
"""The number of partitions for which the age of the next record is looked up."""


class Committed(NamedTuple):
    offset: int
    metadata: str


class Groups:
    def __init__(self, cluster: Cluster) -> None:
        self._cluster = cluster

    def all(self) -> Work[dict[str, Any]]:
        """Group id -> its row in ListGroups."""
        found = {}
        for broker_id in self._cluster.coordinators():
            response = yield from self._cluster.ask(broker_id, ListGroupsRequest())
            check(response.error_code)
            found.update({group.group_id: group for group in response.groups})
        return found

    def page(self, parameters: Parameters) -> Work[Json]:
        """The part of all groups that a page shows. `topic` selects the groups that have offsets in it."""
        search, topic = parameters.text("search", "").casefold(), parameters.text("topic", "")
        offset, limit = parameters.number("offset", 0), parameters.number("limit", 100, 1, ROWS_MAX)
        found = yield from self.all()
        names = sorted(name for name in found if search in name.casefold())
        if topic:
            names = yield from self._reading(names, found, topic)
        rows = []
        for name in names[offset : offset + limit]:
            rows += [(yield from self._row(name, found[name], topic))]
        return {"total": len(names), "offset": offset, "groups": rows}

    def _reading(self, names: list[str], found: dict[str, Any], topic: str) -> Work[list[str]]:
        reading = []
        for name in names:
            offsets = yield from self.committed(name, found[name].group_type)
            if any(key[0] == topic for key in offsets):
                reading.append(name)
        return reading

    def _row(self, name: str, group: Any, topic: str) -> Work[Json]:
        row: Json = {"id": name, "type": group.group_type, "state": group.group_state}
        try:
            described = yield from describe_group(self._cluster, name, group.group_type)
            offsets = yield from self.committed(name, group.group_type)
        except ConsoleError:
            return row  # it has just been deleted
        offsets = {key: value for key, value in offsets.items() if topic in ("", key[0])}
        ends = yield from self._cluster.offsets(offsets, LATEST)
        lag = sum(max(ends[key].offset - offsets[key].offset, 0) for key in offsets if key in ends)
        topics = sorted({key[0] for key in offsets} | {name for m in described.members for name in m["assigned"]})
        return {**row, "members": len(described.members), "topics": topics[:20], "lag": lag}

    # -- one group

    def describe(self, parameters: Parameters) -> Work[Json]:
        """A group with its members, and a row for each partition that it reads."""
        group_id = parameters.text("id")
        listed = (yield from self.all()).get(group_id)
        if listed is None:
            raise ConsoleError(404, f"there is no group {group_id!r}")
        described = yield from describe_group(self._cluster, group_id, listed.group_type)
        offsets = yield from self.committed(group_id, listed.group_type)
        owners = {
            (topic, index): member["id"]
            for member in described.members
            for topic, indexes in member["assigned"].items()
            for index in indexes
        }
        keys = sorted(offsets.keys() | owners.keys())
        offset, limit = parameters.number("offset", 0), parameters.number("limit", ROWS_MAX, 1, 10 * ROWS_MAX)
        ends = yield from self._cluster.offsets(keys, LATEST)
        starts = yield from self._cluster.offsets(keys, EARLIEST)
        rows, total = [], 0
        for number, key in enumerate(keys):
            committed, end = offsets.get(key), ends.get(key)
            lag = None
            if committed is not None and end is not None:
                lag = max(end.offset - max(committed.offset, starts[key].offset if key in starts else 0), 0)
                total += lag
            if offset <= number < offset + limit:
                rows.append(
                    {
                        "topic": key[0],
                        "partition": key[1],
                        "committed": None if committed is None else committed.offset,
                        "metadata": "" if committed is None else committed.metadata,
                        "start": starts[key].offset if key in starts else None,
                        "end": None if end is None else end.offset,
                        "lag": lag,
                        "member": owners.get(key),
                    }
                )
        yield from self._add_ages(self._cluster.for_user(parameters.request), rows)
        return {
            "id": group_id,
            "type": listed.group_type,
            "state": described.state,
            "epoch": described.epoch,
            "assignor": described.assignor,
            "members": described.members,
            "lag": total,
            "total": len(keys),
            "offset": offset,
            "partitions": rows,
            "coordinator": self._cluster.coordinator(group_id),
        }

    def committed(self, group_id: str, kind: str) -> Work[dict[TopicIndex, Committed]]:
        """The offsets of a group; of a share group those from which it reads on."""
        if kind == "share":
            return (yield from self._share_offsets(group_id))
        wanted = OffsetFetchRequest.OffsetFetchRequestGroup(group_id=group_id, topics=None)
        response = yield from self._cluster.ask_coordinator(group_id, OffsetFetchRequest(groups=[wanted]))
        (group,) = response.groups
        check(group.error_code)
        names = self._cluster.image.topics.by_id
        found = {}
        for topic in group.topics:
            name = topic.name or (names[topic.topic_id].name if topic.topic_id in names else "")
            for row in topic.partitions:
                if row.committed_offset >= 0 and name:
                    found[name, row.partition_index] = Committed(row.committed_offset, row.metadata or "")
        return found

    def _share_offsets(self, group_id: str) -> Work[dict[TopicIndex, Committed]]:
        wanted = DescribeShareGroupOffsetsRequest.DescribeShareGroupOffsetsRequestGroup(group_id=group_id, topics=None)
        request = DescribeShareGroupOffsetsRequest(groups=[wanted])
        (group,) = (yield from self._cluster.ask_coordinator(group_id, request)).groups
        check(group.error_code, group.error_message)
        return {
            (topic.topic_name, row.partition_index): Committed(row.start_offset, "")
            for topic in group.topics
            for row in topic.partitions
            if row.start_offset >= 0
        }

    def _add_ages(self, cluster: Cluster, rows: list[Json]) -> Work[None]:
        """For partitions with lag, how long ago the next record was written: the lag in time."""
        now_ms, looked_up = self._cluster.broker.clock.time_ms(), 0
        for row in rows:
            row["lag_ms"] = 0 if row["lag"] == 0 else None
            if row["lag"] and looked_up < _TIMED_MAX and row["topic"] in self._cluster.image.topics.by_name:
                looked_up += 1
                topic = self._cluster.topic(row["topic"])
                position = max(row["committed"], row["start"] or 0)
                try:
                    data = (yield from cluster.fetch(topic, row["partition"], position, 1)).data
                except ConsoleError:
                    continue
                batch = next(iter(batches(data)), None)
                if batch is not None:
                    # The first record of a batch is about as old as the others.
                    row["lag_ms"] = max(now_ms - max(batch.base_timestamp, 0), 0) if batch.base_timestamp >= 0 else None
