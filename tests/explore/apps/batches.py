"""A correct application that copies orders in batches of four, and the rest when it stops.

With `job`, it copies all six orders at once and exits. If a write fails, the job leaves its input for the next start.
"""

import os
import signal
import sys
import threading

from confluent_kafka import Consumer, Producer

is_job, stopping = "job" in sys.argv, threading.Event()
signal.signal(signal.SIGTERM, lambda *_: stopping.set())
config = {"bootstrap.servers": os.environ["KAFKA_BOOTSTRAP_SERVERS"]}
consumer = Consumer(config | {"group.id": "batches", "auto.offset.reset": "earliest", "enable.auto.commit": False})
producer = Producer(config)
consumer.subscribe(["orders"])
while not stopping.is_set():
    batch, errors = [], []
    while len(batch) < (6 if is_job else 4) and not stopping.is_set():
        if (record := consumer.poll(0.1)) is not None and not record.error():
            batch.append(record)
    for record in batch:
        producer.produce(
            "invoices", record.value(), partition=0, on_delivery=lambda error, _, errors=errors: errors.append(error)
        )
        producer.flush()  # librdkafka may split a batch, and a write after a refused one would later be a duplicate
        if any(errors):
            break
    if batch and not any(errors):
        consumer.commit(asynchronous=False)
    if is_job or any(errors):
        stopping.set()
consumer.close()
