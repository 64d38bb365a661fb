"""Copies orders. It checks each write and commits last, but takes `acks` from its argument, and needs all fields."""

import json
import os
import signal
import sys

from confluent_kafka import Consumer, KafkaException, Producer

signal.signal(signal.SIGTERM, lambda *_: os._exit(0))
config = {"bootstrap.servers": os.environ["KAFKA_BOOTSTRAP_SERVERS"], "log_level": 0}
consumer = Consumer(config | {"group.id": "copier", "auto.offset.reset": "earliest", "enable.auto.commit": False})
producer = Producer(config | {"acks": sys.argv[1]})


def stop_on_error(error, _):
    if error and "careless" not in sys.argv:
        raise KafkaException(error)


consumer.subscribe(["orders"])
while True:
    if (record := consumer.poll(0.1)) is not None and not record.error():
        order = json.loads(record.value())
        cups = order.get("cups", 1) if "lenient" in sys.argv else order["cups"]
        if "id" in order:
            producer.produce("invoices", json.dumps({"order": order["id"], "cups": cups}), on_delivery=stop_on_error)
            producer.flush()
        consumer.commit(record, asynchronous=False)
