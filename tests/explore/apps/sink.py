"""A small application that appends each order to a file, but commits it first."""

import os
from pathlib import Path

from confluent_kafka import Consumer

config = {"group.id": "sink", "auto.offset.reset": "earliest", "enable.auto.commit": False}
consumer = Consumer(config | {"bootstrap.servers": os.environ["KAFKA_BOOTSTRAP_SERVERS"]})
consumer.subscribe(["orders"])
with Path(os.environ["KLAMM_RUN_DIR"], "orders").open("ab", buffering=0) as orders:
    while True:
        if (record := consumer.poll(0.1)) is not None and not record.error():
            consumer.commit(record, asynchronous=False)
            orders.write(record.value() + b"\n")
