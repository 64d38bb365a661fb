"""Cases that produce batches recorded from real client libraries, and check what is stored and found by timestamp.

`client_batches.json` has a batch of three records for each client and codec. The second record has the lowest
timestamp, a header, and no key (except with platformatic-kafka). The third has the highest timestamp. Some clients do
not set the batch's max timestamp. The snappy batch of java-4.3.1 has only the second and the third record.
"""

from __future__ import annotations

import json
from functools import cache
from pathlib import Path
from typing import Any

from compat.kit.differential.cases import case
from compat.kit.differential.cases.produce import patched
from compat.kit.differential.run import NotServed, Run, SetupFailed, Show, Topic, records_for
from compat.kit.differential.step import Skipped
from klamm.kproto import records
from klamm.kproto.messages.fetch import FetchRequest
from klamm.kproto.messages.list_offsets import ListOffsetsRequest
from klamm.kproto.messages.produce import ProduceRequest

FILE = Path(__file__).resolve().parents[1] / "client_batches.json"
_SECOND_MS = 1000
_PRODUCER_ID_AT, _EPOCH_AT, _SEQUENCE_AT = 43, 51, 53


@cache
def client_batches() -> list[dict[str, Any]]:
    """Load the record batches that were captured from real client libraries.

    Each item has the keys `client`, `codec`, `version` (of the Produce request), `records` (the record count) and `hex`
    (the encoded batch).
    """
    found: list[dict[str, Any]] = json.loads(FILE.read_text(encoding="utf-8"))
    return found


@case
def stored_as_kafka_stores_them(run: Run) -> None:
    for row in client_batches():
        topic = run.topic()
        note = f"{row['client']}, codec {row['codec']}"
        data, show = bytes.fromhex(row["hex"]), None
        try:
            data = _as_first_batch(run, data)
        except (NotServed, SetupFailed):
            show = _skip_without_producer_id  # send the requests anyway, so that later steps keep their numbers
        run.ask(ProduceRequest, row["version"], note, show=show, **records_for(topic, data))
        _read_back(run, topic, note, show)
        first_ms = next(records.batches(data)).base_timestamp
        for at_ms in (-3, first_ms, first_ms + 1, first_ms + 5 * _SECOND_MS):
            wants = [{"name": topic.name, "partitions": [{"partition_index": 0, "timestamp": at_ms}]}]
            when = "the highest timestamp" if at_ms < 0 else f"{at_ms - first_ms} ms after the first record"
            run.ask(ListOffsetsRequest, 7, f"{note}: {when}", show=show, replica_id=-1, isolation_level=0, topics=wants)


@case
def refused_on_a_compacted_topic(run: Run) -> None:
    """Produce the batches captured from real clients to a compacted topic, which rejects records without a key.

    Kafka accepts only the batches of platformatic-kafka, in which every record has a key.
    """
    topic = run.topic(1, cleanup_policy="compact")
    for row in client_batches():
        note = f"{row['client']}, codec {row['codec']}"
        run.ask(ProduceRequest, row["version"], note, **records_for(topic, bytes.fromhex(row["hex"])))
    _read_back(run, topic, "only the batches with keys are stored")


def _skip_without_producer_id(_: object) -> Skipped:
    return Skipped("the batch is idempotent, and the server gives out no producer id")


def _as_first_batch(run: Run, data: bytes) -> bytes:
    """Rewrite a recorded idempotent batch as a new producer's first: a producer id from this server, and sequence 0."""
    if next(records.batches(data)).producer_id < 0:
        return data
    for at, form, value in ((_PRODUCER_ID_AT, ">q", run.producer_id()), (_EPOCH_AT, ">h", 0), (_SEQUENCE_AT, ">i", 0)):
        data = patched(data, at, form, value)
    return data


def _read_back(run: Run, topic: Topic, note: str, show: Show | None = None) -> None:
    wanted = {"partition": 0, "fetch_offset": 0, "partition_max_bytes": 1 << 20}
    wants = [{"topic": topic.name, "topic_id": topic.topic_id, "partitions": [wanted]}]
    run.ask(FetchRequest, 12, f"{note}: read back", show=show, replica_id=-1, max_wait_ms=0, min_bytes=0, topics=wants)
