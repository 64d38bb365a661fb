"""Writes an invoice for each order, with confluent-kafka and a thread for each order. A large order takes longer."""

import json
import os
import signal
import sys
import threading
import time
from collections import deque
from concurrent.futures import Future, ThreadPoolExecutor

from confluent_kafka import Consumer, KafkaError, KafkaException, Message, Producer

FIXED = "--fixed" in sys.argv
LARGE_CUPS = 5
LARGE_ORDER_S = 1.2

CONFIG = {"bootstrap.servers": os.environ["KAFKA_BOOTSTRAP_SERVERS"]}
producer = Producer({**CONFIG, "enable.idempotence": True})
writing = threading.Lock()


def write_invoice(message: Message) -> None:
    try:
        order = json.loads(message.value() or b"")
        invoice = {"order": int(order["id"]), "cents": 350 * int(order["cups"])}
    except (ValueError, KeyError, TypeError) as error:
        print(f"skipping offset {message.offset()}: {error!r}", flush=True)
        return
    if order["cups"] == LARGE_CUPS:
        time.sleep(LARGE_ORDER_S)
    errors: list[KafkaError | None] = []
    with writing:
        producer.produce("invoices", json.dumps(invoice), on_delivery=lambda error, _: errors.append(error))
        producer.flush()
    if not errors or errors[0] is not None:
        print(f"cannot write an invoice: {errors}", flush=True)
        os._exit(1)


def take_finished(working: deque[tuple[Message, Future[None]]]) -> Message | None:
    """Remove finished orders from the queue, and return the one to commit."""
    last = None
    if FIXED:
        while working and working[0][1].done():
            last, _ = working.popleft()
    elif working and working[-1][1].done():  # Bug: commit-overtakes-slow-record
        last, _ = working[-1]
        working.clear()
    return last


def main() -> None:
    stopping = threading.Event()
    signal.signal(signal.SIGTERM, lambda *_: stopping.set())
    consumer = Consumer({**CONFIG, "group.id": "billing", "auto.offset.reset": "earliest", "enable.auto.commit": False})
    consumer.subscribe(["orders"])
    working: deque[tuple[Message, Future[None]]] = deque()
    with ThreadPoolExecutor(8) as pool:
        while working or not stopping.is_set():
            message = consumer.poll(0.05)
            if message is not None and not message.error():
                working.append((message, pool.submit(write_invoice, message)))
            elif (last := take_finished(working)) is not None:
                try:
                    consumer.commit(last, asynchronous=False)
                except KafkaException as error:
                    print(f"the orders will be delivered again: {error}", flush=True)
    consumer.close()


if __name__ == "__main__":
    main()
