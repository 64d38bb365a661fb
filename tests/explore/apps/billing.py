"""A small application with confluent-kafka that writes an invoice for each order. With `fixed`, it loses nothing."""

import json
import os
import signal
import sys
import threading
import time
import uuid

from confluent_kafka import Consumer, KafkaException, Producer

is_fixed = "fixed" in sys.argv
stopping = threading.Event()
signal.signal(signal.SIGTERM, lambda *_: stopping.set())  # an exception could lose the record that was just polled
config = {"bootstrap.servers": os.environ["KAFKA_BOOTSTRAP_SERVERS"], "log_level": 0}
consumer = Consumer(
    config | {"group.id": "billing", "auto.offset.reset": "earliest", "enable.auto.commit": not is_fixed}
)
producer = Producer(config)
consumer.subscribe(["orders"])


def stop_on_error(error, _):
    if error and is_fixed:
        raise KafkaException(error)


while not stopping.is_set():
    if (record := consumer.poll(0.1)) is None or record.error():
        continue
    try:
        order = json.loads(record.value())
        invoice = {"id": str(uuid.uuid4()), "at": time.time(), "order": order["id"], "cents": 350 * order["cups"]}
    except (TypeError, ValueError, KeyError):
        if is_fixed:
            continue
        raise
    producer.produce("invoices", json.dumps(invoice), record.key(), on_delivery=stop_on_error)
    if is_fixed:
        producer.flush()
        consumer.commit(record, asynchronous=False)
producer.flush()
consumer.close()
