"""A small application that marks each order as done before it sends its event, and commits last."""

import json
import os
from pathlib import Path

from confluent_kafka import Consumer, Producer

config = {"bootstrap.servers": os.environ["KAFKA_BOOTSTRAP_SERVERS"]}
consumer = Consumer(config | {"group.id": "payments", "auto.offset.reset": "earliest", "enable.auto.commit": False})
producer = Producer(config)
consumer.subscribe(["orders"])
while True:
    if (record := consumer.poll(0.1)) is not None and not record.error():
        done = Path(os.environ["KLAMM_RUN_DIR"], str(json.loads(record.value())["id"]))
        if not done.exists():
            done.touch()
            producer.produce("paid", record.value(), record.key())
            producer.flush()
        consumer.commit(record, asynchronous=False)
