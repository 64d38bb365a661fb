"""Copies each order into PostgreSQL, with confluent-kafka and psycopg."""

import json
import os
import signal
import sys
import threading

import psycopg
from confluent_kafka import Consumer, KafkaException, Message

FIXED = "--fixed" in sys.argv
RETRY_S = 0.5

stopping = threading.Event()


class Orders:
    """The table, behind a connection that is opened again after it has broken."""

    def __init__(self) -> None:
        self.connection: psycopg.Connection | None = None

    def insert(self, row: tuple[int, str, int]) -> None:
        if self.connection is None or self.connection.closed:
            self.connection = psycopg.connect(os.environ["DATABASE_URL"], autocommit=True, connect_timeout=5)
        self.connection.execute("INSERT INTO orders VALUES (%s, %s, %s) ON CONFLICT (id) DO NOTHING", row)


def store(message: Message, orders: Orders) -> None:
    while True:
        try:
            order = json.loads(message.value())
            orders.insert((int(order["id"]), str(order["customer"]), int(order["cups"])))
            return
        except (ValueError, KeyError, TypeError, psycopg.DataError) as error:
            print(f"skipping offset {message.offset()}: {error!r}", flush=True)
            return
        except psycopg.OperationalError as error:
            print(f"cannot store offset {message.offset()}: {error}", flush=True)
            if not FIXED:  # Bug: swallowed-database-error
                return
            if stopping.wait(RETRY_S):
                raise


def commit(consumer: Consumer, message: Message) -> None:
    try:
        consumer.commit(message, asynchronous=False)
    except KafkaException as error:
        print(f"the order will be delivered again: {error}", flush=True)


def main() -> None:
    signal.signal(signal.SIGTERM, lambda *_: stopping.set())
    orders = Orders()
    consumer = Consumer(
        {
            "bootstrap.servers": os.environ["KAFKA_BOOTSTRAP_SERVERS"],
            "group.id": "sink",
            "auto.offset.reset": "earliest",
            "enable.auto.commit": False,
        }
    )
    consumer.subscribe(["orders"])
    try:
        while not stopping.is_set():
            message = consumer.poll(0.2)
            if message is None:
                continue
            if message.error():
                print(message.error(), flush=True)
            elif FIXED:
                store(message, orders)
                commit(consumer, message)
            else:  # Bug: commit-before-insert
                commit(consumer, message)
                store(message, orders)
    finally:
        consumer.close()


if __name__ == "__main__":
    main()
