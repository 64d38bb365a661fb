"""A small application that copies orders in a share group, and keeps writing heartbeats."""

import os

from confluent_kafka import Producer, ShareConsumer

config = {"bootstrap.servers": os.environ["KAFKA_BOOTSTRAP_SERVERS"]}
consumer, producer = ShareConsumer(config | {"group.id": "shared"}), Producer(config)
consumer.subscribe(["orders"])
while True:
    producer.produce("ticks", "alive")
    for record in consumer.poll(0.3):
        producer.produce("invoices", record.value())
    producer.flush()
