"""Copies orders to an archive topic with kafka-python. It has no group, and keeps its offsets in a file."""

import json
import os
import signal
import sys
import threading
from pathlib import Path

from kafka import KafkaConsumer, KafkaProducer, TopicPartition

FIXED = "--fixed" in sys.argv
SERVERS = os.environ["KAFKA_BOOTSTRAP_SERVERS"]
CHECKPOINT = Path(os.environ["KLAMM_RUN_DIR"]) / f"offsets-{os.environ.get('KLAMM_INSTANCE', '1')}.json"


def load_offsets() -> dict[int, int]:
    saved = json.loads(CHECKPOINT.read_text()) if CHECKPOINT.exists() else {}
    # The file already has the next offset to read. Bug: resume-one-too-high
    return {int(partition): offset if FIXED else offset + 1 for partition, offset in saved.items()}


def save_offsets(next_offsets: dict[int, int]) -> None:
    temporary = CHECKPOINT.with_suffix(".tmp")
    temporary.write_text(json.dumps(next_offsets))
    temporary.replace(CHECKPOINT)


def main() -> None:
    stopping = threading.Event()
    signal.signal(signal.SIGTERM, lambda *_: stopping.set())
    producer = KafkaProducer(bootstrap_servers=SERVERS)
    consumer = KafkaConsumer(bootstrap_servers=SERVERS, auto_offset_reset="earliest", isolation_level="read_committed")
    consumer.assign([TopicPartition("orders", partition) for partition in consumer.partitions_for_topic("orders")])
    next_offsets = load_offsets()
    for partition, offset in next_offsets.items():
        consumer.seek(TopicPartition("orders", partition), offset)
    while not stopping.is_set():
        for record in [record for batch in consumer.poll(timeout_ms=200).values() for record in batch]:
            expected = next_offsets.get(record.partition, record.offset)
            if not FIXED and record.offset != expected:  # Bug: consecutive-offsets
                sys.exit(f"the archive would be incomplete: expected offset {expected}, got {record.offset}")
            producer.send("archive", record.value, record.key).get()
            next_offsets[record.partition] = record.offset + 1
            save_offsets(next_offsets)
    producer.close()
    consumer.close()


if __name__ == "__main__":
    main()
