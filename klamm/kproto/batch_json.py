"""Converts record batches to JSON, for inspection and for comparison with the output of Kafka's reader.

Byte strings are standard base64, and hashes and payloads are lower-case hex. Corruption is reported in the result,
never raised.
"""

from __future__ import annotations

import binascii
import hashlib
from typing import Any, Final

from klamm.kproto import compression as codecs
from klamm.kproto import records
from klamm.kproto.records import Batch, CorruptBatch, InvalidRecord, Record

PAYLOAD_HEX_BYTES_MAX: Final = 20_000
"""The maximum size of a decompressed payload that is shown in hex. Larger payloads are shown only as a hash."""


def describe(buffer: bytes, size_bytes_max: int = codecs.DECOMPRESSED_SIZE_BYTES_MAX) -> dict[str, Any]:
    """Describe the batches and records in `buffer`, or where and how it is corrupt.

    If the buffer is readable, `valid` is true in the result. The result then has `batches`, `records`, the first
    batch's `compression`, and `magic`, which is -1 for mixed versions and None if there are no batches. As in Kafka, an
    incomplete last batch is not an error.

    If the buffer is corrupt, `valid` is false, and the result has these keys:

    - `message` describes the corruption, and `error` names the exception that Kafka's reader raises.
    - `batches_seen` and `records_seen` count the batches and records before the corruption.
    - `stage` is the step that failed: "batches" (splitting the buffer), "ensure-valid" (size and CRC) or "records".
    """
    batch_rows: list[dict[str, Any]] = []
    record_rows: list[dict[str, Any]] = []
    batches_seen = 0
    try:
        for batch in records.batches(buffer):
            batches_seen += 1
            records.validate_batch(batch.view)
            row = _batch_json(batch)
            if batch.magic == records.MAGIC and batch.compression:
                row.update(_payload_json(records.payload(batch, size_bytes_max)))
            offsets: list[int] = []
            row["record_offsets"] = offsets
            for record in records.iter_records(batch, size_bytes_max):
                record_rows.append(_record_json(record, batch.is_control))
                offsets.append(record.offset)
            batch_rows.append(row)
    except (CorruptBatch, codecs.CompressionError) as error:
        short = isinstance(error, CorruptBatch) and error.stage == "ensure-valid" and batches_seen == len(batch_rows)
        return {
            "name": "batch",
            "valid": False,
            "error": _java_name(error),
            "stage": error.stage,
            "message": error.message,
            "batches_seen": batches_seen + short,
            "records_seen": len(record_rows),
        }
    magics = {row["magic"] for row in batch_rows}
    common_magic = -1 if len(magics) > 1 else next(iter(magics), None)
    return {
        "name": "batch",
        "magic": common_magic,
        "compression": batch_rows[0]["compression"] if batch_rows else "none",
        "batches": batch_rows,
        "records": record_rows,
        "valid": True,
    }


def _java_name(error: CorruptBatch | codecs.CompressionError) -> str:
    if isinstance(error, InvalidRecord):
        return "InvalidRecordException"
    if isinstance(error, CorruptBatch):
        return "CorruptRecordException"
    if isinstance(error, codecs.UnknownCompression):
        return "IllegalArgumentException"
    return "KafkaException"


def _base64(data: bytes | None) -> str | None:
    return None if data is None else binascii.b2a_base64(data, newline=False).decode()


def _batch_json(batch: Batch) -> dict[str, Any]:
    codec = batch.compression
    if codec >= len(codecs.NAMES):
        raise codecs.UnknownCompression(f"unknown compression type id {codec}")
    if batch.magic == 0:
        timestamp_type = "NoTimestampType"
    else:
        timestamp_type = "LogAppendTime" if batch.is_log_append_time else "CreateTime"
    row: dict[str, Any] = {
        "base_offset": batch.base_offset,
        "last_offset": batch.last_offset,
        "next_offset": batch.next_offset,
        "size": batch.size_bytes,
        "magic": batch.magic,
        "crc": batch.crc,
        "compression": codecs.NAMES[codec],
        "timestamp_type": timestamp_type,
        "max_timestamp": batch.max_timestamp,
        "partition_leader_epoch": batch.partition_leader_epoch,
        "producer_id": batch.producer_id,
        "producer_epoch": batch.producer_epoch,
        "base_sequence": batch.base_sequence,
        "last_sequence": batch.last_sequence,
        "transactional": batch.is_transactional,
        "control": batch.is_control,
        "delete_horizon_ms": batch.delete_horizon_ms,
        "count": None if batch.magic < records.MAGIC else batch.count,
    }
    if batch.magic == records.MAGIC:
        row["base_timestamp"] = batch.base_timestamp
        row["attributes"] = batch.attributes
        row["last_offset_delta"] = batch.last_offset_delta
    return row


def _payload_json(data: bytes) -> dict[str, Any]:
    return {
        "payload_size": len(data),
        "payload_sha256": hashlib.sha256(data).hexdigest(),
        "payload_hex": data.hex() if len(data) <= PAYLOAD_HEX_BYTES_MAX else None,
    }


def _record_json(record: Record, control: bool) -> dict[str, Any]:
    row: dict[str, Any] = {
        "offset": record.offset,
        "timestamp": record.timestamp,
        "key": _base64(record.key),
        "value": _base64(record.value),
        "sequence": record.sequence,
        "headers": [[name, _base64(value)] for name, value in record.headers],
    }
    if control:
        row["control_type"] = type_id = records.control_type(record.key)
        row["control_name"] = records.control_name(type_id)
    return row
