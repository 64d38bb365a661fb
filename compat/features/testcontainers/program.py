"""Uses the Kafka and Redpanda modules of Testcontainers for Python. See test_modules.py for what it prints."""

from __future__ import annotations

import json
import sys
from urllib.request import ProxyHandler, Request, build_opener

from kafka import KafkaConsumer, KafkaProducer
from testcontainers.kafka import KafkaContainer, RedpandaContainer

TOPIC = "orders"


def round_trip(servers: str) -> None:
    with KafkaProducer(bootstrap_servers=servers) as producer:
        producer.send(TOPIC, b"hello").get(30)
    consumer = KafkaConsumer(TOPIC, bootstrap_servers=servers, auto_offset_reset="earliest")
    print("record:", next(consumer).value.decode())
    consumer.close()


def use_kafka(container: KafkaContainer) -> None:
    with container as kafka:
        round_trip(kafka.get_bootstrap_server())
        status, output = kafka.exec("kafka-topics --bootstrap-server localhost:9092 --list --exclude-internal")
        print("exec:", status, output.decode().strip())


def use_redpanda() -> None:
    with RedpandaContainer() as redpanda:
        round_trip(redpanda.get_bootstrap_server())
        url = f"{redpanda.get_schema_registry_address()}/subjects/orders-value/versions"
        body = json.dumps({"schema": '"string"'}).encode()
        request = Request(url, body, {"Content-Type": "application/json"})
        with build_opener(ProxyHandler({})).open(request, timeout=30) as response:
            print("schema:", json.load(response)["id"])


if __name__ == "__main__":
    {
        "zookeeper": lambda: use_kafka(KafkaContainer()),
        "kraft": lambda: use_kafka(KafkaContainer().with_kraft()),
        "redpanda": use_redpanda,
    }[sys.argv[1]]()
