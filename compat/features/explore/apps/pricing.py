"""Adds the price to each order, with confluent-kafka. It is the first service of a chain, before `invoicing.py`."""

import json
import os
import signal
import sys
import threading

from confluent_kafka import Consumer, KafkaException, Message, Producer

FIXED = "--fixed" in sys.argv
SERVERS = os.environ["KAFKA_BOOTSTRAP_SERVERS"]


def price(message: Message, producer: Producer) -> None:
    try:
        order = json.loads(message.value())
        priced = {"order": order["id"], "customer": order["customer"], "cents": 350 * int(order["cups"])}
    except (ValueError, KeyError, TypeError) as error:
        print(f"skipping offset {message.offset()}: {error!r}", flush=True)
        return
    errors = []
    producer.produce("priced-orders", json.dumps(priced), message.key(), on_delivery=lambda e, _: errors.append(e))
    producer.flush()
    if FIXED and errors[0]:  # Bug: ignored-send-result
        raise KafkaException(errors[0])


def main() -> None:
    stopping = threading.Event()
    signal.signal(signal.SIGTERM, lambda *_: stopping.set())
    producer = Producer({"bootstrap.servers": SERVERS, "enable.idempotence": True})
    consumer = Consumer(
        {
            "bootstrap.servers": SERVERS,
            "group.id": "pricing",
            "auto.offset.reset": "earliest",
            "enable.auto.offset.store": False,
            "auto.commit.interval.ms": 500,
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
            else:
                price(message, producer)
                consumer.store_offsets(message)
    finally:
        consumer.close()


if __name__ == "__main__":
    main()
