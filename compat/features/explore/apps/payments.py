"""Charges each payment, with confluent-kafka.

A failed charge is tried once more through a retry topic. If that fails too, the payment goes to a dead-letter topic.
"""

import json
import os
import signal
import sys
import threading

from confluent_kafka import Consumer, KafkaError, KafkaException, Message, Producer

FIXED = "--fixed" in sys.argv
SERVERS = os.environ["KAFKA_BOOTSTRAP_SERVERS"]

producer = Producer({"bootstrap.servers": SERVERS, "enable.idempotence": True})


class Declined(Exception):
    pass


def charge(payment: dict, *, is_retry: bool) -> str:
    """Play the payment provider, which never accepts an expired card, and a busy one only at the second attempt."""
    if payment["card"] == "expired" or (payment["card"] == "busy" and not is_retry):
        raise Declined(payment["card"])
    return json.dumps({"payment": payment["id"], "charged": payment["cents"]})


def send(topic: str, key: bytes | None, value: str | bytes) -> KafkaError | None:
    errors = []
    producer.produce(topic, value, key, on_delivery=lambda error, _: errors.append(error))
    producer.flush()
    return errors[0]


def check(error: KafkaError | None) -> None:
    if error:
        raise KafkaException(error)


def handle(message: Message) -> None:
    if message.value() is None:
        return
    is_retry = message.topic() == "payments-retry"
    try:
        receipt = charge(json.loads(message.value()), is_retry=is_retry)
    except (Declined, ValueError, KeyError, TypeError) as failure:
        print(f"{message.topic()} offset {message.offset()} has failed: {failure!r}", flush=True)
        if isinstance(failure, Declined) and not is_retry:
            error = send("payments-retry", message.key(), message.value())
            if FIXED:  # Bug: ignored-retry-result
                check(error)
        else:
            error = send("payments-dead", message.key(), message.value())
            if FIXED:  # Bug: ignored-dead-letter-result
                check(error)
    else:
        check(send("charges", message.key(), receipt))


def main() -> None:
    stopping = threading.Event()
    signal.signal(signal.SIGTERM, lambda *_: stopping.set())
    consumer = Consumer(
        {
            "bootstrap.servers": SERVERS,
            "group.id": "payments",
            "auto.offset.reset": "earliest",
            "enable.auto.commit": False,
        }
    )
    consumer.subscribe(["payments", "payments-retry"])
    try:
        while not stopping.is_set():
            message = consumer.poll(0.2)
            if message is None:
                continue
            if message.error():
                print(message.error(), flush=True)
                continue
            handle(message)
            try:
                consumer.commit(message, asynchronous=False)
            except KafkaException as error:
                print(f"the payment will be delivered again: {error}", flush=True)
    finally:
        consumer.close()


if __name__ == "__main__":
    main()
