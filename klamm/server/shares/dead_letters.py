"""Writes the records that no member of a share group could process to the group's dead-letter topic (KIP-1191)."""

from __future__ import annotations

import logging
from collections import deque
from collections.abc import Iterator
from contextlib import suppress
from typing import TYPE_CHECKING, Any, Final

from klamm.kproto import errors
from klamm.kproto.errors import KafkaError
from klamm.kproto.messages.create_topics import CreateTopicsRequest
from klamm.kproto.messages.produce import ProduceRequest
from klamm.kproto.records import HEADER_SIZE, Record, batches, build_batch, iter_records
from klamm.metadata.features import SHARE_VERSION
from klamm.runtime.reply import Reply, elapsed
from klamm.runtime.steps import Scope, Work
from klamm.tuples import NamedTuple

if TYPE_CHECKING:
    from klamm.metadata.image.topics import TopicImage
    from klamm.server.broker import Broker
    from klamm.server.network.broker_channels import BrokerChannel
    from klamm.server.replication.partition import Partition
    from klamm.server.shares.share_group_settings import ShareGroupSettings

log = logging.getLogger(__name__)

REJECTED: Final = b"Offset rejected by client."
FAILED: Final = b"Offset delivery count exceeded the threshold."
"""Kafka's wording for why a record was dead-lettered, if it reached the delivery limit.

This text, or `REJECTED` for a rejected record, is sent in a header of the dead-letter record.
"""

_VERSION_MIN: Final = 2
_ENABLED: Final = "errors.deadletterqueue.group.enable"
_CREATES: Final = "errors.deadletterqueue.auto.create.topics.enable"
_PREFIX: Final = "errors.deadletterqueue.topic.name.prefix"
_BATCH_BYTES_MAX: Final = 1 << 20
_BATCH_RECORDS_MAX: Final = 250
"""The maximum number of records in a dead-letter batch, because building larger batches blocks the event loop.

Batches are also limited to `_BATCH_BYTES_MAX`, but a single record can be as large as the topic allows.
"""
_DECOMPRESSED_BYTES_MAX: Final = 16 << 20
"""The maximum decompressed size of a batch whose records are copied to the dead-letter topic.

This limit is used only if `klamm.lenient` is on, and only if it is higher than the dead-letter topic's own size limit.
Kafka always uses the topic's limit.
"""
_READ_BYTES: Final = 16384
_REFUSED: Final = frozenset({errors.MESSAGE_TOO_LARGE, errors.RECORD_LIST_TOO_LARGE, errors.INVALID_RECORD})
"""The Produce errors that may be caused by only some records of a batch, so that a smaller batch can succeed."""
_TIMEOUT_MS: Final = 30000
_RETRY_MS: Final = 100.0
"""The first retry backoff. It doubles with each attempt."""
_ATTEMPTS: Final = 8


class DeadLetter(NamedTuple):
    """An offset range to write to the dead-letter topic. All its records have the same delivery count and cause."""

    group_id: str
    partition: Partition
    first: int
    last: int
    delivery_count: int
    reason: bytes


class DeadLetters:
    """Writes dead letters for the partitions that this broker leads. All share groups use the same instance."""

    def __init__(self, broker: Broker) -> None:
        self._broker = broker
        self._open: dict[int, BrokerChannel] = {}
        self._steps = Scope(broker.runtime.steps)

    def are_written(self, settings: ShareGroupSettings) -> bool:
        """Return whether a group has a dead-letter topic and the cluster's share.version supports it."""
        features = self._broker.metadata.image.features
        return bool(settings.dead_letter_topic) and features.get(SHARE_VERSION, 0) >= _VERSION_MIN

    def write(self, letter: DeadLetter, settings: ShareGroupSettings) -> Reply[None]:
        """Write an offset range to the dead-letter topic.

        The reply resolves normally even if the write fails, because the group must make progress.
        """
        done = self._steps.begin(self._write(letter, settings))
        assert done is not None
        return done

    def close(self) -> None:
        """Abort pending writes and close all channels at shutdown."""
        self._steps.close()
        for channel in self._open.values():
            channel.close()

    def _write(self, letter: DeadLetter, settings: ShareGroupSettings) -> Work[None]:
        yield
        name, failures = settings.dead_letter_topic, 0
        now_ms = self._broker.kafka_clock.time_ms()
        outbox = _Outbox(letter, settings.copies_dead_letters, now_ms, self._broker.is_lenient)
        while outbox.left:
            try:
                yield from self._write_batch(name, letter.partition.index, outbox)
                failures = 0
            except KafkaError as error:
                failures += 1
                if failures == _ATTEMPTS or not errors.info(error.code).retriable:
                    outbox.give_up(outbox.left, error)
                else:
                    yield elapsed(self._broker.clock, _RETRY_MS * 2 ** (failures - 1))
            except Exception as error:
                log.exception("cannot write the dead letters of share group %s", letter.group_id)
                outbox.give_up(outbox.left, KafkaError(errors.UNKNOWN_SERVER_ERROR, repr(error)))
        if outbox.lost:
            log.warning(
                "cannot write %d records of %s-%d, offsets %d to %d, of share group %s to the dead-letter topic %s: %s",
                outbox.lost, letter.partition.topic, letter.partition.index, letter.first, letter.last, letter.group_id,
                name, outbox.reason,
            )  # fmt: skip

    def _write_batch(self, name: str, index: int, outbox: _Outbox) -> Work[None]:
        """Produce the next batch of records, using the topic's current settings. Raises KafkaError."""
        settings, image = self._broker.settings, self._broker.metadata.image
        topic, prefix = image.topics.by_name.get(name), str(settings.broker(image, _PREFIX))
        if not name.startswith(prefix):
            raise KafkaError(errors.INVALID_CONFIG, f"its name does not begin with {prefix}, which is {_PREFIX}")
        if topic is None:
            if not settings.broker(image, _CREATES):
                raise KafkaError(errors.INVALID_CONFIG, f"it does not exist, and {_CREATES} is false")
            yield from _response(self._create(name))
            raise KafkaError(errors.UNKNOWN_TOPIC_OR_PARTITION)
        values: dict[str, Any] = settings.topic(image, name)
        if not values[_ENABLED]:
            raise KafkaError(errors.INVALID_CONFIG, f"it does not have {_ENABLED}=true")
        records = outbox.next_batch(values["max.message.bytes"])
        response = yield from _response(self._send(topic, index % len(topic.partitions), records))
        code = response.responses[0].partition_responses[0].error_code
        if code in _REFUSED:
            outbox.refused(len(records), KafkaError(code))
        elif code:
            raise KafkaError(code)
        else:
            outbox.remove(len(records))

    def _send(self, topic: TopicImage, index: int, records: list[Record]) -> Reply[Any]:
        leader_id = topic.partitions[index].leader
        if leader_id not in self._open:
            channels = self._broker.share_states.channels
            self._open[leader_id] = channels.open(leader_id, "klamm-node-dead-letters", _TIMEOUT_MS)
        row = ProduceRequest.TopicProduceData
        # writable, because a local leader sets the offsets in place.
        batch = memoryview(bytearray(build_batch(records)))
        partitions = [row.PartitionProduceData(index=index, records=batch)]
        data = row(name=topic.name, topic_id=topic.topic_id, partition_data=partitions)
        return self._open[leader_id].send(ProduceRequest(acks=-1, timeout_ms=_TIMEOUT_MS, topic_data=[data]))

    def _create(self, name: str) -> Reply[Any]:
        row = CreateTopicsRequest.CreatableTopic
        configs = {_ENABLED: "true", "message.timestamp.type": "CreateTime"}
        topic = row(
            name=name,
            num_partitions=-1,
            replication_factor=-1,
            assignments=[],
            configs=[row.CreatableTopicConfig(name=key, value=value) for key, value in configs.items()],
        )
        return self._broker.controller.send(CreateTopicsRequest(topics=[topic], timeout_ms=_TIMEOUT_MS))


def _response(reply: Reply[Any]) -> Work[Any]:
    """Wait for a response. Any failure is raised as KafkaError (NETWORK_EXCEPTION)."""
    try:
        return (yield reply)
    except Exception as error:
        raise KafkaError(errors.NETWORK_EXCEPTION, repr(error)) from error


class _Outbox:
    """The records of one `DeadLetter` that have not been written yet."""

    def __init__(self, letter: DeadLetter, has_copies: bool, now_ms: int, is_lenient: bool) -> None:
        self._opened_bytes_max = _DECOMPRESSED_BYTES_MAX if is_lenient else 0
        self.left = letter.last - letter.first + 1
        self.lost, self.reason = 0, ""
        self._letter, self._now_ms = letter, now_ms
        self._max_bytes, self._max_records = 0, _BATCH_RECORDS_MAX
        self._unread = self._records(self._originals() if has_copies else iter(()))
        self._ready: deque[Record] = deque()

    def next_batch(self, max_bytes: int) -> list[Record]:
        """Return as many of the next records as fit in a batch of `max_bytes`, but at least one."""
        self._max_bytes = max_bytes
        batch: list[Record] = []
        room = min(max_bytes, _BATCH_BYTES_MAX) - HEADER_SIZE
        for index in range(min(self.left, self._max_records)):
            if index == len(self._ready):
                self._ready.append(next(self._unread))
            room -= _size(self._ready[index])
            if room < 0 and batch:
                break
            batch.append(self._ready[index]._replace(offset=index))
        return batch

    def remove(self, count: int) -> None:
        """Remove the first `count` records from the outbox."""
        self.left -= count
        for _ in range(min(count, len(self._ready))):
            self._ready.popleft()
        if not self.left:
            self._unread = iter(())  # the generator refers to this object

    def refused(self, count: int, error: KafkaError) -> None:
        """Handle the rejection of a batch of `count` records, by halving the size of the next batch.

        If a single record is rejected, it is retried without its key and value. If that is rejected too, the record is
        dropped.
        """
        first = self._ready[0]
        if count > 1:
            self._max_records = count // 2
        elif first.key is not None or first.value is not None:
            self._ready[0] = first._replace(key=None, value=None)
        else:
            self.give_up(1, error)

    def give_up(self, count: int, error: KafkaError) -> None:
        """Drop the first `count` records and count them as lost."""
        self.lost += count
        self.reason = error.message or errors.info(error.code).message
        self.remove(count)

    def _records(self, originals: Iterator[Record]) -> Iterator[Record]:
        """Yield one dead-letter record for each offset."""
        letter = self._letter
        headers = {
            "topic": letter.partition.topic.encode(),
            "partition": b"%d" % letter.partition.index,
            "offset": b"",
            "group": letter.group_id.encode(),
            "delivery.count": b"%d" % letter.delivery_count,
            "message": letter.reason,
        }
        original = next(originals, None)
        for offset in range(letter.first, letter.last + 1):
            key = value = None
            if original is not None and original.offset == offset:
                key, value = original.key, original.value
                original = next(originals, None)
            headers["offset"] = b"%d" % offset
            tags = tuple((f"__dlq.errors.{name}", text) for name, text in headers.items())
            yield Record(0, self._now_ms, key, value, tags)

    def _originals(self) -> Iterator[Record]:
        """Yield the original records that are still in the log and readable."""
        partition_log, offset, last = self._letter.partition.log, self._letter.first, self._letter.last
        while (offset := max(offset, partition_log.log_start_offset)) <= last:
            try:
                read = list(batches(partition_log.read(offset, _READ_BYTES, copied=True).data))
            except KafkaError:
                return
            if not read:
                return
            for batch in read:
                if batch.base_offset > last:
                    return
                with suppress(KafkaError):
                    records = iter_records(batch, max(self._max_bytes, self._opened_bytes_max))
                    yield from (record for record in records if offset <= record.offset <= last)
                offset = batch.next_offset


def _size(record: Record) -> int:
    """Return an upper bound on a record's size in a batch."""
    headers = sum(len(name) + len(text or b"") + 4 for name, text in record.headers)
    return len(record.key or b"") + len(record.value or b"") + headers + 20
