"""Copies orders that have a schema. Unless it is `patient`, it takes an error of the registry for a bad record."""

import os
import signal
import sys
from urllib.error import HTTPError
from urllib.request import urlopen

from confluent_kafka import Consumer, Producer

signal.signal(signal.SIGTERM, lambda *_: os._exit(0))
config = {"bootstrap.servers": os.environ["KAFKA_BOOTSTRAP_SERVERS"], "log_level": 0}
consumer = Consumer(config | {"group.id": "typed", "auto.offset.reset": "earliest", "enable.auto.commit": False})
producer = Producer(config)
consumer.subscribe(["orders"])
while True:
    if (record := consumer.poll(0.1)) is None or record.error():
        continue
    for _ in range(3 if "patient" in sys.argv else 1):
        try:
            urlopen(f"{os.environ['SCHEMA_REGISTRY_URL']}/schemas/ids/{int.from_bytes(record.value()[1:5])}").close()
        except HTTPError:
            continue
        producer.produce("invoices", record.value()[5:])
        producer.flush()
        break
    consumer.commit(record, asynchronous=False)
