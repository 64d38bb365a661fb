"""Keeps each customer's total of cups in a local SQLite file, and publishes it with confluent-kafka's transactions.

The file also says how far each partition has been counted. If it is behind the group's offset, the records in between
are counted again without being published.
"""

import faulthandler
import json
import os
import signal
import sqlite3
import sys
import threading
from pathlib import Path

from confluent_kafka import OFFSET_BEGINNING, Consumer, KafkaException, Message, Producer, TopicPartition

HANG_S = 10
"""If the coordinator's broker is gone, librdkafka 2.16 can ignore the timeout of send_offsets_to_transaction()."""
FIXED = "--fixed" in sys.argv
SERVERS = os.environ["KAFKA_BOOTSTRAP_SERVERS"]
INSTANCE = os.environ.get("KLAMM_INSTANCE", "1")


class Loyalty:
    def __init__(self) -> None:
        self.database = sqlite3.connect(Path(os.environ["KLAMM_STATE_DIR"]) / f"loyalty-{INSTANCE}.db")
        self.database.execute("CREATE TABLE IF NOT EXISTS totals (customer TEXT PRIMARY KEY, cups INTEGER)")
        self.database.execute("CREATE TABLE IF NOT EXISTS positions (part INTEGER PRIMARY KEY, next INTEGER)")
        self.published: dict[int, int] = {}
        # After a re-bootstrap, librdkafka 2.16 can wait forever in send_offsets_to_transaction().
        recovery = {"metadata.recovery.strategy": "none"}
        self.producer = Producer({"bootstrap.servers": SERVERS, "transactional.id": f"loyalty-{INSTANCE}"} | recovery)
        self.producer.init_transactions()
        self.consumer = Consumer(
            {
                "bootstrap.servers": SERVERS,
                "group.id": "loyalty",
                "auto.offset.reset": "earliest",
                "enable.auto.commit": False,
            }
        )
        self.consumer.subscribe(["orders"], on_assign=self.resume)

    def resume(self, consumer: Consumer, partitions: list[TopicPartition]) -> None:
        positions = dict(self.database.execute("SELECT part, next FROM positions"))
        partitions = consumer.committed(partitions)
        for each in partitions:
            if each.error:
                raise KafkaException(each.error)
            self.published[each.partition] = each.offset
            start = OFFSET_BEGINNING if FIXED else each.offset  # Bug: no-rebuild-on-empty-disk
            each.offset = positions.get(each.partition, start)
        consumer.assign(partitions)

    def count(self, message: Message) -> None:
        try:
            order = json.loads(message.value())
            customer, cups = str(order["customer"]), int(order["cups"])
        except (ValueError, KeyError, TypeError) as error:
            print(f"skipping offset {message.offset()}: {error!r}", flush=True)
            self.publish(message, None)
            return
        row = self.database.execute("SELECT cups FROM totals WHERE customer = ?", (customer,)).fetchone()
        total = cups + (row[0] if row else 0)
        self.publish(message, {"customer": customer, "cups": total})
        with self.database:
            self.database.execute("REPLACE INTO totals VALUES (?, ?)", (customer, total))
            self.database.execute("REPLACE INTO positions VALUES (?, ?)", (message.partition(), message.offset() + 1))

    def publish(self, message: Message, total: dict | None) -> None:
        if message.offset() < self.published[message.partition()]:
            return
        self.producer.begin_transaction()
        try:
            if total is not None:
                self.producer.produce("loyalty", json.dumps(total), total["customer"])
            offsets = [TopicPartition(message.topic(), message.partition(), message.offset() + 1)]
            faulthandler.dump_traceback_later(HANG_S, exit=True)
            try:
                self.producer.send_offsets_to_transaction(offsets, self.consumer.consumer_group_metadata())
            finally:
                faulthandler.cancel_dump_traceback_later()
            self.producer.commit_transaction()
        except KafkaException as error:
            if error.args[0].txn_requires_abort():
                self.producer.abort_transaction()
            raise


def main() -> None:
    stopping = threading.Event()
    signal.signal(signal.SIGTERM, lambda *_: stopping.set())
    loyalty = Loyalty()
    try:
        while not stopping.is_set():
            message = loyalty.consumer.poll(0.2)
            if message is None:
                continue
            if message.error():
                print(message.error(), flush=True)
            else:
                loyalty.count(message)
    finally:
        loyalty.consumer.close()


if __name__ == "__main__":
    main()
