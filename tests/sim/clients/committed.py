"""Reads committed records in two ways: as a read_committed consumer does, and from the markers in the whole log."""

from __future__ import annotations

from collections.abc import Iterator
from typing import Any

from klamm.kproto.records import CONTROL_COMMIT, Batch, batches, control_type, iter_records
from tests.sim.checks.history import Key
from tests.sim.clients.client import Client, RetriableFailure
from tests.sim.clients.consumer import ask_for_records, log_end


async def _fetch(client: Client, key: Key, offset: int, isolation_level: int, max_wait_ms: int = 200) -> Any:
    """One partition of a Fetch response. Raises RetriableFailure."""
    answer = await ask_for_records(
        client, key, offset, 50_000, max_bytes=50_000, max_wait_ms=max_wait_ms, isolation_level=isolation_level
    )
    found = answer.responses[0].partitions[0] if answer.responses else None
    if found is None or found.error_code:
        client.forget_leader(key)
        raise RetriableFailure("nothing was read")
    return found


class CommittedReader:
    """Reads a partition with read_committed, as consumers do: without the transactions that the broker names."""

    def __init__(self, client: Client, key: Key, offset: int = 0, max_wait_ms: int = 200) -> None:
        self.client, self.key, self.offset, self.max_wait_ms = client, key, offset, max_wait_ms
        self.rows: dict[int, bytes] = {}

    async def run(self) -> None:
        while True:
            try:
                await self.read()
            except RetriableFailure:
                await self.client.rest()

    async def read(self) -> Any:
        """Read on. Raises RetriableFailure."""
        found = await _fetch(self.client, self.key, self.offset, 1, self.max_wait_ms)
        for batch, is_aborted in data_batches(found):
            if not is_aborted:
                rows = [(record.offset, record.value or b"") for record in iter_records(batch)]
                self.rows.update(row for row in rows if row[0] >= self.offset)
        for batch in batches(memoryview(found.records or b"")):
            self.offset = max(self.offset, batch.next_offset)
        return found


def data_batches(found: Any) -> Iterator[tuple[Batch, bool]]:
    """Yield the data batches of a partition in a Fetch response, and whether the response marks each as aborted."""
    starts = sorted((a.first_offset, a.producer_id) for a in found.aborted_transactions or ())
    aborted: set[int] = set()
    for batch in batches(memoryview(found.records or b"")):
        while starts and starts[0][0] <= batch.last_offset:
            aborted.add(starts.pop(0)[1])
        if not batch.is_control:
            yield batch, batch.is_transactional and batch.producer_id in aborted
        elif batch.count and _marker(batch) != CONTROL_COMMIT:  # compaction can leave a marker's batch empty
            aborted.discard(batch.producer_id)


async def committed_rows(client: Client, key: Key) -> dict[int, bytes] | None:
    """What the markers of a whole partition commit; None while a transaction is open. Raises RetriableFailure."""
    open_: dict[int, dict[int, bytes]] = {}
    rows: dict[int, bytes] = {}
    offset = 0
    # A new leader names its end when that covers what earlier ones have acknowledged; its high watermark may lag.
    end = await log_end(client, key)
    while offset < end:
        found = await _fetch(client, key, offset, 0)
        if not found.records:
            raise RetriableFailure(f"nothing at {offset} of {key}, whose end is {end}")
        for batch in batches(memoryview(found.records or b"")):
            if batch.is_control:
                ended = open_.pop(batch.producer_id, {})
                rows.update(ended if _marker(batch) == CONTROL_COMMIT else {})
            else:
                records = {record.offset: record.value or b"" for record in iter_records(batch)}
                if batch.is_transactional:
                    open_.setdefault(batch.producer_id, {}).update(records)
                else:
                    rows.update(records)
            offset = batch.last_offset + 1
    return None if open_ else rows


def _marker(batch: Batch) -> int:
    (record,) = iter_records(batch)
    return control_type(record.key)
