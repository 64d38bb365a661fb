"""Writes an invoice for each order that `pricing.py` has priced, with confluent-kafka. It has no planted bug."""

import json
import os
import signal
import threading

from confluent_kafka import Consumer, KafkaException, Message, Producer

SERVERS = os.environ["KAFKA_BOOTSTRAP_SERVERS"]


def invoice(message: Message, producer: Producer) -> None:
    try:
        order = json.loads(message.value())
        text = f"Invoice {order['order']} for {order['customer']}: EUR {order['cents'] / 100:.2f}"
    except (ValueError, KeyError, TypeError) as error:
        print(f"skipping offset {message.offset()}: {error!r}", flush=True)
        return
    errors = []
    producer.produce("invoices", text, message.key(), on_delivery=lambda error, _: errors.append(error))
    producer.flush()
    if errors[0]:
        raise KafkaException(errors[0])


def main() -> None:
    stopping = threading.Event()
    signal.signal(signal.SIGTERM, lambda *_: stopping.set())
    producer = Producer({"bootstrap.servers": SERVERS, "enable.idempotence": True})
    consumer = Consumer(
        {
            "bootstrap.servers": SERVERS,
            "group.id": "invoicing",
            "auto.offset.reset": "earliest",
            "enable.auto.commit": False,
        }
    )
    consumer.subscribe(["priced-orders"])
    try:
        while not stopping.is_set():
            message = consumer.poll(0.2)
            if message is None:
                continue
            if message.error():
                print(message.error(), flush=True)
                continue
            invoice(message, producer)
            try:
                consumer.commit(message, asynchronous=False)
            except KafkaException as error:
                print(f"the order will be delivered again: {error}", flush=True)
    finally:
        consumer.close()


if __name__ == "__main__":
    main()
