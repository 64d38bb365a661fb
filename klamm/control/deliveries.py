"""The table of deliveries: which client has been sent which offsets of a partition since the last reset.

Each broker keeps one row for each reader and partition, so the table does not grow with the traffic. klamm's Fetch
handler updates it, and for Apache Kafka the proxy does. A fetch counts when the broker has answered it, even if a
fault rule then holds or loses that response.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Any, Final, TypeAlias

from klamm.kproto import apis
from klamm.server.network.request_counts import is_service
from klamm.system.real_time import monotonic
from klamm.tuples import NamedTuple

if TYPE_CHECKING:
    from collections.abc import Callable, Hashable, Iterable, Mapping

    from klamm.kproto.request import TopicPartition

_JOIN_APIS: Final = frozenset({apis.JOIN_GROUP, apis.CONSUMER_GROUP_HEARTBEAT, apis.STREAMS_GROUP_HEARTBEAT})
_COMMIT_APIS: Final = frozenset({apis.OFFSET_COMMIT, apis.TXN_OFFSET_COMMIT})
TABLE_APIS: Final = frozenset(
    {*_JOIN_APIS, *_COMMIT_APIS, apis.FIND_COORDINATOR, apis.OFFSET_FETCH, apis.LIST_OFFSETS, apis.SHARE_FETCH}
)
"""The APIs apart from Fetch that `DeliveryTable.note` needs."""
_ROWS_MAX: Final = 50_000
_LATEST: Final = -1

ClientId: TypeAlias = str | None


class Delivery(NamedTuple):
    """What one reader has been sent of a partition, for the last time at `time_s`.

    `group` is that of a share fetch, or the one whose coordinator the connection has looked up, or None. `first` is the
    lowest offset that it was sent. `end` is the partition's readable end at its last fetch. That is an upper bound,
    because a response stops at its size limit. `topic_id` is empty if Kafka's proxy has not learned it.
    """

    client_id: ClientId
    group: str | None
    partition: TopicPartition
    first: int
    end: int
    time_s: float
    topic_id: bytes = b""


class Reads(NamedTuple):
    """The tables of some brokers.

    - `named_s` has the time at which each client id has first named a group.
    - `consumers` has those that have also joined the group, or asked for its offsets before they committed any.
    - `committers` has those that have committed for the group without being members.
    - `joined` has the groups that have had a member.
    - `transactional` has the groups for which a producer has committed without naming a member.
    - `ends` has each offset that a client id has got as the end of a partition.
    - Unless `is_complete`, the lack of a delivery proves nothing.
    """

    deliveries: list[Delivery]
    named_s: dict[tuple[ClientId, str], float]
    consumers: set[tuple[ClientId, str]]
    committers: set[tuple[ClientId, str]]
    joined: set[str]
    transactional: set[str]
    ends: set[tuple[ClientId, TopicPartition, int]]
    is_complete: bool = True

    def of_group(self, group_id: str) -> Reads:
        """Keep the deliveries that may have gone to a group.

        A Fetch request does not name its group. It counts if its client id had already named the group, unless its
        connection belongs to another one. So a test's own consumer is mistaken for the group's only if it has the same
        client id, reads later, and has no group or finds its coordinator elsewhere.
        """

        def is_own(each: Delivery) -> bool:
            if each.group is not None:
                return each.group == group_id
            return self.named_s.get((each.client_id, group_id), float("inf")) <= each.time_s

        return self._replace(deliveries=list(filter(is_own, self.deliveries)))

    def maybe_of_group(self, group_id: str) -> Reads:
        """Like `of_group`, but keep the doubtful deliveries too. Use this if a missing delivery fails a test.

        Sarama can run several groups on one connection. A consumer that assigns its partitions itself can fetch
        before it names its group. If only a producer commits for it, nothing shows which client it is.
        """
        # A consumer that asks for the group's offsets and for the end may have started there, and skipped the records.
        at_end = {partition for client_id, partition, _ in self.ends if (client_id, group_id) in self.consumers}

        def may_be_own(each: Delivery) -> bool:
            key = each.client_id, group_id
            if each.group == group_id or self.named_s.get(key, float("inf")) <= each.time_s:
                return True
            if group_id in self.joined or each.partition in at_end:
                return False
            return group_id in self.transactional or (each.group is None and key in self.committers)

        return self._replace(deliveries=list(filter(may_be_own, self.deliveries)))

    def since(self, time_s: float) -> Reads:
        return self._replace(deliveries=[each for each in self.deliveries if each.time_s >= time_s])

    def of_current_topics(self, topic_ids: Mapping[str, bytes]) -> Reads:
        """Empty the rows of deleted topics, because a new topic of that name begins at offset 0 again.

        These rows stay, because they prove that their readers have got some record.
        """
        rows = [
            each if each.topic_id in (b"", topic_ids.get(each.partition[0])) else each._replace(first=0, end=0)
            for each in self.deliveries
        ]
        return self._replace(deliveries=rows)

    def reaching(self, offsets: Mapping[TopicPartition, int]) -> set[TopicPartition]:
        """Return the partitions in which someone has been sent a record at or after the given offset."""
        return {each.partition for each in self.deliveries if offsets.get(each.partition, each.end) < each.end}


def merged(parts: Iterable[Reads]) -> Reads:
    whole, rows = Reads([], {}, set(), set(), set(), set(), set()), dict[object, Delivery]()
    for part in parts:
        for each in part.deliveries:
            known = rows.get(key := (each.client_id, each.group, each.partition, each.topic_id), each)
            first, end, time_s = min(known.first, each.first), max(known.end, each.end), max(known.time_s, each.time_s)
            rows[key] = each._replace(first=first, end=end, time_s=time_s)
        for name, time_s in part.named_s.items():
            whole.named_s[name] = min(time_s, whole.named_s.get(name, time_s))
        whole.consumers.update(part.consumers)
        whole.committers.update(part.committers)
        whole.joined.update(part.joined)
        whole.transactional.update(part.transactional)
        whole.ends.update(part.ends)
        whole = whole._replace(is_complete=whole.is_complete and part.is_complete)
    return whole._replace(deliveries=list(rows.values()))


class _Row:
    __slots__ = ("end", "first", "time_s")

    def __init__(self, first: int, end: int) -> None:
        self.first, self.end, self.time_s = first, end, monotonic()


class DeliveryTable:
    """One broker's table. `groups` has the group whose coordinator each connection has looked up."""

    def __init__(self, groups: Mapping[Hashable, str]) -> None:
        self._groups = groups
        self.clear()

    def clear(self) -> None:
        self._rows: dict[tuple[ClientId, str | None, str, bytes, int], _Row] = {}
        self._reads = merged([])

    def add(
        self,
        connection: Hashable,
        client_id: ClientId,
        topic: str,
        topic_id: bytes,
        index: int,
        first: int,
        end: int,
        group: str = "",
    ) -> None:
        """Count the records of a fetch. This is on the path of every Fetch in a test cluster."""
        row = self._rows.get(key := (client_id, group or self._groups.get(connection), topic, topic_id, index))
        if row is None:
            if self._has_room():
                self._rows[key] = _Row(first, end)
        else:
            row.time_s = monotonic()
            if end > row.end:
                row.end = end
            if first < row.first:
                row.first = first

    def note(
        self, client_id: ClientId, api_key: int, request: Any, response: Any, name_of: Callable[[bytes], str | None]
    ) -> None:
        """Record a request of one of the `TABLE_APIS`. `name_of` returns a topic's name for its id."""
        if api_key == apis.SHARE_FETCH:
            for topic in response.responses:
                for row in topic.partitions:
                    if row.acquired_records and (name := name_of(topic_id := bytes(topic.topic_id))):
                        first, last = row.acquired_records[0].first_offset, row.acquired_records[-1].last_offset
                        self.add(
                            None, client_id, name, topic_id, row.partition_index, first, last + 1, request.group_id
                        )
        elif is_service(client_id) or not self._has_room():
            return
        elif api_key == apis.LIST_OFFSETS:
            rows = ((topic.name, row) for topic in request.topics for row in topic.partitions)
            latest = {(name, row.partition_index) for name, row in rows if row.timestamp == _LATEST}
            ends = (((topic.name, row.partition_index), row) for topic in response.topics for row in topic.partitions)
            self._reads.ends.update((client_id, key, row.offset) for key, row in ends if key in latest)
        elif api_key not in _COMMIT_APIS or request.generation_id_or_member_epoch < 0:  # not a member's commit
            for group_id in _groups_of(api_key, request):
                self._note_group(client_id, api_key, group_id)

    def _note_group(self, client_id: ClientId, api_key: int, group_id: str) -> None:
        reads, key = self._reads, (client_id, group_id)
        reads.named_s.setdefault(key, monotonic())
        if api_key in _JOIN_APIS:
            reads.consumers.add(key)
            reads.joined.add(group_id)
        elif api_key == apis.OFFSET_FETCH and key not in reads.committers:
            reads.consumers.add(key)
        elif api_key == apis.OFFSET_COMMIT:
            reads.committers.add(key)
        elif api_key == apis.TXN_OFFSET_COMMIT:
            reads.transactional.add(group_id)

    def reads(self) -> Reads:
        """Return a copy, without the reads of klamm's own nodes and services."""
        rows = [
            Delivery(client_id, group, (topic, index), row.first, row.end, row.time_s, topic_id)
            for (client_id, group, topic, topic_id, index), row in self._rows.items()
            if not is_service(client_id)
        ]
        return merged([self._reads._replace(deliveries=rows)])

    def _has_room(self) -> bool:
        if len(self._reads.ends) > _ROWS_MAX:  # a client polls the end of a growing topic; that proves no read
            self._reads.ends.clear()
        if len(self._rows) + len(self._reads.named_s) >= _ROWS_MAX:
            self._reads = self._reads._replace(is_complete=False)
        return self._reads.is_complete


def _groups_of(api_key: int, request: Any) -> list[str]:
    if api_key == apis.FIND_COORDINATOR:
        return [] if request.key_type else request.coordinator_keys or [request.key]
    return [each.group_id for each in getattr(request, "groups", None) or [request]]
