"""Keeps a topic's record list current after its scan."""

from __future__ import annotations

from itertools import count
from typing import TYPE_CHECKING, Final

from klamm.client.completeness import partition_names
from klamm.client.offsets import EARLIEST
from klamm.console.records.tail import Place, Tail, TailUpdate

if TYPE_CHECKING:
    from klamm.console.cluster import Cluster
    from klamm.console.event_stream import EventStream
    from klamm.console.records.record_scan import RecordScan
    from klamm.runtime.steps import Work

ROUND_MS: Final = 250.0
_ROWS_PER_ROUND: Final = 200
_STARTS_EVERY: Final = 4


def status_of(news: TailUpdate) -> dict[str, object]:
    """Return the value of the event `status`: what the rows so far lack, but may still get."""
    unread = [f"new records of {partition_names(news.unread)} cannot be read at the moment"] if news.unread else []
    return {"behind": news.behind, "incomplete": unread}


def follow(cluster: Cluster, stream: EventStream, scan: RecordScan) -> Work[None]:
    """Send new records as `new`, and the partitions' first offsets as `starts`, so that deleted records can go.

    The stream ends with `outdated` if the list must be read again: the topic is deleted, even if another one has its
    name by now, or a partition that the scan has left out is back.
    """
    query, left_out = scan.query, [index for indexes in scan.left_out.values() for index in indexes]
    tail = Tail(cluster, scan.selection, topic=query.topic, partitions=query.partitions)
    yield from tail.begin({Place(query.topic, scan.topic_id, index): end for index, end in scan.ends.items()})
    sent: dict[str, object] = {}

    def send_change(name: str, value: object) -> None:
        if sent.get(name) != value:
            sent[name] = value
            stream.send(name, value)

    for number in count():
        news = yield from tail.news(_ROWS_PER_ROUND)
        topic = cluster.image.topics.by_id.get(scan.topic_id)
        if topic is None or any((query.topic, index) not in news.unread for index in left_out):
            return stream.send("outdated", {})
        rows = [row for row in news.rows if row["offset"] >= (query.offset or 0)]
        rows = rows if query.time_ms is None else [row for row in rows if row["timestamp"] >= query.time_ms]
        if rows or news.gaps:
            stream.send("new", {"rows": rows, "gaps": [gap.text for gap in news.gaps]})
        if news.warnings:
            stream.send("warnings", news.warnings)
        send_change("status", status_of(news))
        if not number % _STARTS_EVERY:
            readable = {(topic.name, index) for index in query.partitions or topic.partitions}.difference(news.unread)
            starts = yield from cluster.retrying_for(0).offsets(readable, EARLIEST)
            send_change("starts", {index: row.offset for (_, index), row in starts.items() if row.offset})
        yield from stream.drained()
        if not stream.is_open:
            return None
        yield cluster.delay(0 if news.behind > _ROWS_PER_ROUND else ROUND_MS)
    return None
