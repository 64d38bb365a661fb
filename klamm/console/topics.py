"""Topics with their sizes and rates."""

from __future__ import annotations

from collections import deque
from typing import TYPE_CHECKING, Any, Final

from klamm.client.completeness import partition_names
from klamm.client.offsets import EARLIEST, LATEST, MAX_TIMESTAMP
from klamm.client.topics import log_sizes
from klamm.console.errors import ConsoleError, with_gaps
from klamm.kproto.errors import KafkaError
from klamm.kproto.uuids import uuid_text
from klamm.metadata.controller.topic_names import SCHEMAS_TOPIC
from klamm.metadata.image.image import TOPIC_RESOURCE
from klamm.runtime.reply import Reply
from klamm.runtime.steps import in_parts
from klamm.server.config.definitions import TOPIC
from klamm.server.config.describe import DYNAMIC_TOPIC_CONFIG, describe_all, documentation_of
from klamm.server.topic_listing import INTERNAL_TOPICS
from klamm.tuples import NamedTuple

if TYPE_CHECKING:
    from klamm.console.cluster import Cluster
    from klamm.console.parameters import Parameters
    from klamm.kproto.request import TopicPartition
    from klamm.metadata.image.topics import TopicImage, TopicsImage
    from klamm.runtime.steps import Work

Json = dict[str, Any]

ROWS_MAX: Final = 1000
_FRESH_MS: Final = 800.0
"""How long a snapshot of the topics is reused, so that pages that are open at the same time share it."""
_RATE_MS: Final = 5000.0
"""The time window over which rates are computed."""
_PER_STEP: Final = 200
_LAST_RECORDS_MAX: Final = 2000
"""The maximum number of partitions whose latest timestamp is looked up per request."""


class TopicState(NamedTuple):
    """A topic's totals over all partitions. `end` is the sum of the end offsets, which only increases."""

    records: int
    size_bytes: int
    end: int


NOTHING: Final = TopicState(0, 0, 0)


class _LastRecord(NamedTuple):
    """A topic's latest timestamp, and the sum of its end offsets when that was looked up."""

    end: int
    time_ms: int


class Snapshot(NamedTuple):
    """The state of all topics. `unread` has the partitions whose records or size are missing in `topics`."""

    time_ms: float
    topics: dict[str, TopicState]
    unread: set[TopicPartition]
    image: TopicsImage
    is_outdated: bool = False


def is_internal(name: str) -> bool:
    return name in INTERNAL_TOPICS or name == SCHEMAS_TOPIC


def _left_out(partitions: set[TopicPartition]) -> list[str]:
    return [f"the figures leave out {partition_names(partitions)}, which cannot be read"] if partitions else []


class Topics:
    def __init__(self, cluster: Cluster) -> None:
        self._cluster = cluster
        self._snapshots: deque[Snapshot] = deque()
        self._taking: Reply[Snapshot] | None = None
        self._last_records: dict[bytes, _LastRecord] = {}
        """A cache of each topic's latest record timestamp.

        It maps a topic id to the value of `TopicState.end` at the time of the lookup, and the timestamp that was
        found.
        """

    def outdate(self) -> None:
        """Invalidate the cached snapshot, so that the next request sees a change that was just made."""
        if self._snapshots:
            self._snapshots[-1] = self._snapshots[-1]._replace(is_outdated=True)

    # -- the state of all topics

    def _snapshot(self) -> Work[Snapshot]:
        """Return the state of all topics, reusing a recent snapshot if there is one."""
        now_ms = self._cluster.broker.clock.monotonic_ms()
        last = self._snapshots[-1] if self._snapshots else None
        if last is not None and now_ms - last.time_ms < _FRESH_MS and self._is_current(last):
            return last
        if self._taking is not None:
            return (yield self._taking)  # type: ignore[no-any-return]
        taking = self._taking = Reply()
        try:
            snapshot = yield from self._read_all(now_ms)
        except BaseException as error:
            taking.resolve(error if isinstance(error, Exception) else ConsoleError(503, "the console is closed"))
            raise
        finally:
            self._taking = None
        while len(self._snapshots) > 1 and self._snapshots[1].time_ms <= now_ms - _RATE_MS:
            self._snapshots.popleft()
        if self._snapshots and self._snapshots[0].time_ms < now_ms - 3 * _RATE_MS:  # no page was open in between
            self._snapshots.popleft()
        self._snapshots.append(snapshot)
        taking.resolve(snapshot)
        return snapshot

    def _is_current(self, snapshot: Snapshot) -> bool:
        return not snapshot.is_outdated and snapshot.image is self._cluster.image.topics

    def _read_all(self, now_ms: float) -> Work[Snapshot]:
        broker, image, states = self._cluster.broker, self._cluster.image.topics, dict[str, TopicState]()
        for part in in_parts(list(broker.replicas), _PER_STEP):
            for partition in part:
                log, before = partition.log, states.get(partition.topic, NOTHING)
                end = log.high_watermark
                count = max(end - log.log_start_offset, 0)
                states[partition.topic] = TopicState(
                    before.records + count, before.size_bytes + log.size_bytes, before.end + end
                )
            yield
        is_alone = len(self._cluster.image.cluster.brokers) <= 1
        return Snapshot(now_ms, states, set() if is_alone else (yield from self._read_others(states)), image)

    def _read_others(self, states: dict[str, TopicState]) -> Work[set[TopicPartition]]:
        """Add the partitions that other brokers lead to `states`, and return those that cannot be read."""
        own_id, led = self._cluster.broker.node_id, dict[tuple[str, int], int]()
        for topics in in_parts(list(self._cluster.image.topics.by_name.values()), _PER_STEP):
            for topic in topics:
                led.update({(topic.name, i): p.leader for i, p in topic.partitions.items() if p.leader != own_id})
            yield
        starts = yield from self._cluster.offsets(led, EARLIEST)
        ends = yield from self._cluster.offsets(starts, LATEST)
        unread = led.keys() - ends.keys()
        for part in in_parts(ends.items(), _PER_STEP):
            for key, end in part:
                name, _ = key
                before, start = states.get(name, NOTHING), starts[key].offset
                states[name] = before._replace(records=before.records + end.offset - start, end=before.end + end.offset)
            yield
        for broker_id in {led[key] for key in ends}:
            try:
                sizes = yield from self._cluster.run(log_sizes(broker_id, is_strict=True))
            except KafkaError:  # the broker has just failed
                unread.update(key for key, leader in led.items() if leader == broker_id)
                continue
            for replicas in in_parts(sizes.items(), _PER_STEP):
                for (name, index), size in replicas:
                    if led.get((name, index)) == broker_id:
                        before = states.get(name, NOTHING)
                        states[name] = before._replace(size_bytes=before.size_bytes + size)
                yield
        return unread

    def _rate(self, name: str, state: TopicState) -> float | None:
        """Return a topic's records per second, or None until two snapshots have read all of the same topic."""
        last = self._snapshots[-1]
        if (topic := last.image.by_name.get(name)) is None:
            return None
        first = next(each for each in self._snapshots if topic.topic_id in each.image.by_id)
        unread = [each.unread for each in (first, last) if each.unread]
        if first is last or any((name, index) in each for each in unread for index in topic.partitions):
            return None
        return max(state.end - first.topics.get(name, NOTHING).end, 0) * 1000 / (last.time_ms - first.time_ms)

    # -- lists

    def page(self, parameters: Parameters) -> Work[Json]:
        """Return one page of the topic list."""
        search, is_all = parameters.text("search", "").casefold(), parameters.flag("internal")
        offset, limit = parameters.number("offset", 0), parameters.number("limit", 100, 1, ROWS_MAX)
        order, is_descending = parameters.text("sort", "name"), parameters.flag("descending")
        if order not in ("name", "partitions", "records", "size", "rate"):
            raise ConsoleError(400, f"topics cannot be sorted by {order!r}")
        snapshot = yield from self._snapshot()
        image = self._cluster.image.topics.by_name
        names = [name for name in image if (is_all or search or not is_internal(name)) and search in name.casefold()]
        yield

        def key(name: str) -> Any:
            state = snapshot.topics.get(name, NOTHING)
            values = {"partitions": len(image[name].partitions), "records": state.records, "size": state.size_bytes}
            return name if order == "name" else values.get(order, self._rate(name, state) or 0)

        names.sort()
        if order != "name" or is_descending:
            names.sort(key=key, reverse=is_descending)
        shown = [image[name] for name in names[offset : offset + limit]]
        last = yield from self._last_times(shown, snapshot)
        result = {
            "total": len(names),
            "all": len(image),
            "offset": offset,
            "topics": [self._row(topic, snapshot, last.get(topic.name)) for topic in shown],
        }
        listed = set(names)
        return with_gaps(result, _left_out({(name, index) for name, index in snapshot.unread if name in listed}))

    def _row(self, topic: TopicImage, snapshot: Snapshot, last_ms: int | None) -> Json:
        state = snapshot.topics.get(topic.name, NOTHING)
        config = self._cluster.broker.settings.log_config(self._cluster.image, topic.name)
        rate = self._rate(topic.name, state)
        partitions = topic.partitions.values()
        return {
            "name": topic.name,
            "id": uuid_text(topic.topic_id),
            "partitions": len(topic.partitions),
            "replicas": max((len(partition.replicas) for partition in partitions), default=0),
            "records": state.records,
            "size": state.size_bytes,
            "rate": None if rate is None else round(rate, 1),
            "last": last_ms,
            "internal": is_internal(topic.name),
            "compacted": config.is_compact,
            "unread": sum((topic.name, index) in snapshot.unread for index in topic.partitions)
            if snapshot.unread
            else 0,
            "leaderless": sum(partition.leader < 0 for partition in partitions),
            "under_replicated": sum(len(partition.isr) < len(partition.replicas) for partition in partitions),
        }

    def _last_times(self, topics: list[TopicImage], snapshot: Snapshot) -> Work[dict[str, int]]:
        """Return each topic's latest record timestamp. Timestamps are cached until the topic grows."""
        wanted: list[tuple[str, int]] = []
        for topic in topics:
            state = snapshot.topics.get(topic.name, NOTHING)
            known = self._last_records.get(topic.topic_id)
            is_current = known is not None and known.end == state.end
            if state.records and not is_current:
                wanted += [
                    (topic.name, index) for index in topic.partitions if (topic.name, index) not in snapshot.unread
                ]
                if len(wanted) > _LAST_RECORDS_MAX:
                    break
        latest = yield from self._cluster.offsets(wanted, MAX_TIMESTAMP)
        times: dict[str, int] = {}
        for (name, _), row in latest.items():
            times[name] = max(times.get(name, 0), row.timestamp)
        for topic in topics:
            if topic.name in times:
                end = snapshot.topics.get(topic.name, NOTHING).end
                self._last_records[topic.topic_id] = _LastRecord(end, times[topic.name])
        for topic_id in self._last_records.keys() - self._cluster.image.topics.by_id.keys():
            del self._last_records[topic_id]
        return {
            topic.name: self._last_records[topic.topic_id].time_ms
            for topic in topics
            if topic.topic_id in self._last_records and snapshot.topics.get(topic.name, NOTHING).records
        }

    # -- one topic

    def describe(self, parameters: Parameters) -> Work[Json]:
        """Describe a topic, with one page of its partitions."""
        topic = self._cluster.topic(parameters.text("name"))
        offset, limit = parameters.number("offset", 0), parameters.number("limit", 100, 1, ROWS_MAX)
        snapshot = yield from self._snapshot()
        last = yield from self._last_times([topic], snapshot)
        indexes = sorted(topic.partitions)[offset : offset + limit]
        keys = [(topic.name, index) for index in indexes]
        readable = [key for key in keys if key not in snapshot.unread]  # a frozen leader would cost another timeout
        starts = yield from self._cluster.offsets(readable, EARLIEST)
        ends = yield from self._cluster.offsets(starts, LATEST)
        rows = []
        for index, key in zip(indexes, keys, strict=True):
            partition = topic.partitions[index]
            rows.append(
                {
                    "index": index,
                    "leader": partition.leader,
                    "replicas": list(partition.replicas),
                    "isr": list(partition.isr),
                    "start": starts[key].offset if key in starts else None,
                    "end": ends[key].offset if key in ends else None,
                }
            )
        unread = {(name, index) for name, index in snapshot.unread if name == topic.name} | (keys - ends.keys())
        result = {**self._row(topic, snapshot, last.get(topic.name)), "offset": offset, "rows": rows}
        return with_gaps(result, _left_out(unread))

    def settings(self, parameters: Parameters) -> Json:
        """List all configs of a topic, overrides first."""
        topic = self._cluster.topic(parameters.text("name"))
        layers = self._cluster.broker.settings.layers(self._cluster.image, TOPIC_RESOURCE, topic.name)
        rows = [
            {
                "name": entry.name,
                "value": entry.value,
                "own": entry.source == DYNAMIC_TOPIC_CONFIG,
                "documentation": documentation_of(TOPIC, entry.name),
            }
            for entry in describe_all(TOPIC, layers)
        ]
        return {"settings": sorted(rows, key=lambda row: (not row["own"], row["name"]))}
