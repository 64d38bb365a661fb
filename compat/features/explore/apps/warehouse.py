"""Stores each order in SQLite, with confluent-kafka. `warehouse_check.py` judges the database."""

import json
import os
import signal
import sqlite3
import sys
import threading
from pathlib import Path

from confluent_kafka import Consumer, KafkaException, Message

FIXED = "--fixed" in sys.argv


def parse(message: Message) -> tuple[int, str, int] | None:
    if FIXED and message.value() is None:  # Bug: crash-at-tombstone
        return None
    try:
        order = json.loads(message.value())
        return int(order["id"]), order["customer"], int(order["cups"])
    except (ValueError, KeyError) as error:
        print(f"skipping offset {message.offset()}: {error!r}", flush=True)
        return None


def commit(consumer: Consumer, message: Message) -> None:
    try:
        consumer.commit(message, asynchronous=False)
    except KafkaException as error:
        if not FIXED:  # Bug: fatal-commit-error
            raise
        print(f"the order will be delivered again: {error}", flush=True)


def main() -> None:
    stopping = threading.Event()
    signal.signal(signal.SIGTERM, lambda *_: stopping.set())
    database = sqlite3.connect(Path(os.environ["KLAMM_RUN_DIR"]) / "orders.db", timeout=30)
    database.execute("CREATE TABLE IF NOT EXISTS orders (id INTEGER PRIMARY KEY, customer TEXT, cups INTEGER)")
    consumer = Consumer(
        {
            "bootstrap.servers": os.environ["KAFKA_BOOTSTRAP_SERVERS"],
            "group.id": "warehouse",
            "auto.offset.reset": "earliest",
            "enable.auto.commit": False,
        }
    )
    consumer.subscribe(["orders"])
    while not stopping.is_set():
        message = consumer.poll(0.2)
        if message is None:
            continue
        if message.error():
            print(message.error(), flush=True)
            continue
        row = parse(message)
        if not FIXED:  # Bug: commit-before-work
            commit(consumer, message)
        if row is not None:
            with database:
                database.execute("INSERT OR REPLACE INTO orders VALUES (?, ?, ?)", row)
        if FIXED:
            commit(consumer, message)
    consumer.close()


if __name__ == "__main__":
    main()
