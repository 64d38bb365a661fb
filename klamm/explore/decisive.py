"""Finds the request that explains a finding, such as the commit that has passed a lost record.

klamm names no cause without evidence, so each function returns nothing if the records and requests do not show one.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Sequence
from typing import TYPE_CHECKING, Final

from klamm.explore.words import words_of

if TYPE_CHECKING:
    from klamm.control.requests.decoding import Request
    from klamm.schemas.record_json import DecodedRecord

_TRACED_MAX: Final = 20
"""How many lost records are traced back to their input. Each one costs a pass over all requests."""


def sources_of(
    outputs: Sequence[DecodedRecord], inputs: Sequence[DecodedRecord], between: Sequence[DecodedRecord] = ()
) -> list[DecodedRecord]:
    """Return the records that should have led to these outputs.

    An output comes from the input that has the most of its words, among the words that only one input has. The other
    words break a tie. If that input has also led to records in the topics `between` two services, or in a retry topic,
    it was lost after the last of these. So that record is returned instead.
    """
    words = [words_of(record) for record in inputs]
    counts = Counter(word for each in words for word in each)
    owners: dict[str, list[int]] = {}
    for index, each in enumerate(words):
        for text in {text for field, text in each if counts[field, text] == 1}:
            owners.setdefault(text, []).append(index)

    def input_of(record: DecodedRecord) -> int | None:
        texts = {text for _, text in words_of(record)}
        unique = Counter(index for text in texts for index in owners.get(text, ()))
        scores = {index: (count, sum(text in texts for _, text in words[index])) for index, count in unique.items()}
        highest = max(scores.values(), default=None)
        best = [index for index, score in scores.items() if score == highest]
        return best[0] if len(best) == 1 else None

    latest = {input_of(record): record for record in sorted(between, key=lambda record: record.timestamp)}
    indexes = dict.fromkeys(map(input_of, outputs[:_TRACED_MAX]))
    return [latest.get(index, inputs[index]) for index in indexes if index is not None]


def passing_request(requests: Sequence[Request], record: DecodedRecord) -> Request | None:
    """Return the request with which a consumer has left an input record behind for good.

    That is a commit beyond the record, or the first fetch of a consumer that starts beyond it without such a commit.
    A request does not count if the consumer comes back to the record later.
    """
    found = None
    is_starting = True
    partition = (record.topic, record.partition)
    readers = (
        each for each in requests if any((row.topic, row.partition) == partition for row in each.content.offsets)
    )
    if len({group for each in readers for group in each.groups}) > 1:  # any of them may have lost the record
        return None
    positions: dict[tuple[int, int], int] = {}
    for index, request in enumerate(requests):
        for row in request.content.offsets:
            if (row.topic, row.partition) != partition or row.error_code:
                continue
            if request.api == "OffsetFetch":
                if row.offset <= record.offset:  # so no commit so far has been stored, such as one that klamm has held
                    found = None
                    is_starting = True
            elif found is None and row.offset > record.offset and not _is_aborted(request, requests[index:]):
                found = request
        for fetch in request.content.fetches:
            if (fetch.topic, fetch.partition) != partition or fetch.offset is None or fetch.error_code:
                continue
            if fetch.offset <= record.offset < fetch.end:
                found = None
            elif is_starting and record.offset < fetch.offset != positions.get(request.connection):
                found = found or request
            is_starting = False
            positions[request.connection] = max(fetch.end, fetch.offset)
    return found


def delivery_count(requests: Sequence[Request], record: DecodedRecord) -> int:
    """Count the fetches that have returned an input record."""
    count = 0
    positions: dict[tuple[int, int], int] = {}
    for request in requests:
        for fetch in request.content.fetches:
            if (fetch.topic, fetch.partition) != (record.topic, record.partition):
                continue
            if fetch.offset is not None:  # a fetch session omits an offset that has not changed
                positions[request.connection] = fetch.offset
            if positions.get(request.connection, 0) <= record.offset < fetch.end:
                count += 1
    return count


def _is_aborted(commit: Request, later: Sequence[Request]) -> bool:
    """Return whether an offset commit belongs to a transaction that has not been committed."""
    if commit.api != "TxnOffsetCommit":
        return False
    ends = (
        each
        for each in later
        if each.api == "EndTxn"
        and each.content.transactional_id == commit.content.transactional_id
        and not each.errors  # the producer either tries again or aborts
    )
    return not next((each.content.commits_transaction for each in ends), False)


def uncommitted_fetch(requests: Sequence[Request], topics: Sequence[str]) -> Request | None:
    """Return the first fetch that has got records of these topics with the isolation level read_uncommitted."""
    fetches = (each for each in requests if each.api == "Fetch" and not each.content.is_read_committed)
    return next((each for each in fetches if any(topic in topics for topic, _ in each.delivered)), None)


def count_taken_for_written(writes: Sequence[Request], topic: str) -> int:
    """Count the records whose write the producer takes for a success: the acknowledged ones, and all with acks=0.

    Those of transactions do not count, because an abort rightly removes them.
    """
    return sum(
        batch.records or 0
        for each in writes
        for batch in each.content.batches
        if batch.topic == topic
        and not batch.is_transactional
        and (batch.offset >= 0 or not each.content.expects_response)
    )


def storing_request(requests: Sequence[Request], record: DecodedRecord) -> Request | None:
    """Return the write that has stored an output record. Only a write with a response shows its offsets."""
    for request in requests:
        for batch in request.content.batches:
            is_in_batch = 0 <= batch.offset <= record.offset < batch.offset + (batch.records or 0)
            if is_in_batch and (batch.topic, batch.partition) == (record.topic, record.partition):
                return request
    return None
