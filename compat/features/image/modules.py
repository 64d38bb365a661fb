"""Runs klamm's image with the Kafka module of testcontainers, restarts it, and prints each record that it reads."""

from __future__ import annotations

import sys

from kafka import KafkaConsumer, KafkaProducer
from testcontainers.kafka import KafkaContainer

TOPIC = "orders"


def produce(servers: str, text: str) -> None:
    with KafkaProducer(bootstrap_servers=servers) as producer:
        producer.send(TOPIC, text.encode()).get(30)


def main(mode: str) -> None:
    image = KafkaContainer("klamm:8.3.0")
    if mode == "kraft":
        image = image.with_kraft()
    with image as kafka:
        servers = kafka.get_bootstrap_server()
        produce(servers, "before")
        kafka.get_wrapped_container().restart(timeout=1)
        produce(servers, "after")
        consumer = KafkaConsumer(TOPIC, bootstrap_servers=servers, auto_offset_reset="earliest")
        for _ in range(2):
            print(next(consumer).value.decode())
        consumer.close()


if __name__ == "__main__":
    main(sys.argv[1])
