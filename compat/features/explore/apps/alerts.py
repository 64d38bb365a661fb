"""Writes a plain-text alert for each reading that is too hot, with kafka-python."""

import json
import os
import signal
import sys
import threading

from kafka import KafkaConsumer, KafkaProducer
from kafka.errors import CommitFailedError, RebalanceInProgressError

FIXED = "--fixed" in sys.argv
SERVERS = os.environ["KAFKA_BOOTSTRAP_SERVERS"]
LIMIT_CELSIUS = 60


def alert_for(value: bytes) -> str | None:
    try:
        reading = json.loads(value)
        if reading["celsius"] > LIMIT_CELSIUS:
            return f"{reading['sensor']} is too hot: {reading['celsius']} C"
    except (ValueError, KeyError, TypeError) as error:
        if not FIXED:  # Bug: crash-at-bad-record
            raise
        print(f"skipping a reading: {error!r}", flush=True)
    return None


def main() -> None:
    stopping = threading.Event()
    signal.signal(signal.SIGTERM, lambda *_: stopping.set())
    producer = KafkaProducer(bootstrap_servers=SERVERS, linger_ms=500)
    consumer = KafkaConsumer(
        bootstrap_servers=SERVERS,
        group_id="alerts",
        auto_offset_reset="earliest",
        isolation_level="read_committed",
        enable_auto_commit=not FIXED,  # Bug: auto-commit-with-buffered-producer
        auto_commit_interval_ms=1000,
    )
    consumer.partitions_for_topic("readings")  # see the findings in compat/clients/kafka_python/README.md
    consumer.subscribe(["readings"])
    while not stopping.is_set():
        records = [record for batch in consumer.poll(timeout_ms=1000).values() for record in batch]
        sends = [
            producer.send("alerts", alert.encode(), record.key)
            for record in records
            if (alert := alert_for(record.value))
        ]
        if FIXED and records:
            producer.flush()
            for send in sends:
                send.get()
            try:
                consumer.commit()
            except (CommitFailedError, RebalanceInProgressError) as error:
                print(f"the readings will be delivered again: {error}", flush=True)
    if FIXED:  # Bug: no-flush-at-shutdown
        producer.close()
    consumer.close()


if __name__ == "__main__":
    main()
