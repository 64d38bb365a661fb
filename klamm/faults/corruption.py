"""Makes fetched batches fail their CRC check, for rules with `do=corrupt`.

Unlike other rules, these are selected by the response, because a fetch that returns no records must not count as a hit.
Only the CRC field of a batch changes. The check then fails with every codec, and before any decompression.
"""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from typing import TYPE_CHECKING, Any, Final

from klamm.faults.items import Item, topic_of
from klamm.faults.rule_set import Candidate
from klamm.kproto import apis
from klamm.kproto.batch_header import CRC_AT, BatchHeader, complete_headers
from klamm.kproto.catalog import message_class
from klamm.kproto.errors import ProtocolError
from klamm.tuples import NamedTuple

if TYPE_CHECKING:
    from klamm.faults.rule_set import MatchedRequest
    from klamm.faults.rules import Rule
    from klamm.kproto.message_summary import TopicLookup
    from klamm.kproto.schema import RecordBytes

_CORRELATION_ID_BYTES: Final = 4


class _Target(NamedTuple):
    """A partition of a response, and the position in its records of the first batch that the consumer reads."""

    item: Item
    partition: Any
    position: int
    last_offset: int


class FetchedBatches:
    """The batches that a rule can corrupt in a Fetch or ShareFetch response. `frame` has no size prefix.

    The frame is never modified, because it may share its memory with the log. A malformed response has no such batches.
    """

    def __init__(self, request: MatchedRequest, frame: RecordBytes, names: TopicLookup) -> None:
        api, self._version = apis.APIS[request.api_key], request.version
        body_at = _CORRELATION_ID_BYTES + api.response_header_version(request.version)
        self._header = bytes(frame[:body_at])
        self._targets: list[_Target] = []
        response_class: Any = message_class(f"{api.name}Response")
        try:
            self._response, _ = response_class.decode_from(frame, body_at, request.version)
        except ProtocolError:
            return
        group = getattr(request.decoded_request(), "group_id", None) if api.key == apis.SHARE_FETCH else None
        for topic in self._response.responses:
            for partition in topic.partitions:
                batches = _acquired(partition) if api.key == apis.SHARE_FETCH else _not_aborted(partition)
                for position, header in batches:
                    if header.record_count and not header.is_control:
                        item = Item(group, None, topic_of(topic, names), partition.partition_index)
                        self._targets.append(_Target(item, partition, position, header.last_offset))
                        break

    @property
    def items(self) -> list[Item]:
        """The partitions that have records for the consumer."""
        return [target.item for target in self._targets]

    def candidates(self, rules: Sequence[Rule]) -> list[Candidate]:
        """Return the rules that match a partition with records."""
        return [Candidate(rule, None) for rule in rules if any(map(rule.matches_item, self.items))]

    def last_offsets(self, rule: Rule) -> dict[Item, int]:
        """Return the last offset of each batch that a rule corrupts, by its partition."""
        return {target.item: target.last_offset for target in self._targets if rule.matches_item(target.item)}

    def corrupted(self, rule: Rule) -> list[RecordBytes]:
        """Return the frame with one corrupt batch in each partition that the rule matches.

        The first chunk is the header. Records are chunks of their own, so that the request log can shorten them.
        """
        for item, partition, position, _ in self._targets:
            if rule.matches_item(item):
                records = bytearray(partition.records)
                records[position + CRC_AT] ^= 0xFF
                partition.records = bytes(records)
        parts: list[RecordBytes] = [self._header]
        self._response.encode_to(parts, self._version)
        return [part for part in parts if part]


def _batches(partition: Any) -> Iterator[tuple[int, BatchHeader]]:
    """Yield the position and header of each complete batch."""
    position = 0
    for header in complete_headers(partition.records or b""):
        yield position, header
        position += header.size_bytes


def _acquired(partition: Any) -> Iterator[tuple[int, BatchHeader]]:
    """Yield the batches of a ShareFetch response in which the member has acquired records."""
    for position, header in _batches(partition):
        ranges = partition.acquired_records
        if any(each.first_offset <= header.last_offset and header.base_offset <= each.last_offset for each in ranges):
            yield position, header


def _not_aborted(partition: Any) -> Iterator[tuple[int, BatchHeader]]:
    """Yield the batches of a Fetch response, except for aborted ones, which a consumer may skip without a check."""
    later = sorted(partition.aborted_transactions or (), key=lambda each: -each.first_offset)
    aborted_producers: set[int] = set()
    for position, header in _batches(partition):
        while later and later[-1].first_offset <= header.last_offset:
            aborted_producers.add(later.pop().producer_id)
        if header.is_control:
            aborted_producers.discard(header.producer_id)
        if not (header.is_transactional and header.producer_id in aborted_producers):
            yield position, header
