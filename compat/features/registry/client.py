"""Confluent's Python client with its serializers. See README.md for the arguments and the output."""

from __future__ import annotations

import json
import sys
from pathlib import Path
from typing import Any

from confluent_kafka import Consumer, Producer, TopicPartition
from confluent_kafka.schema_registry import SchemaRegistryClient
from confluent_kafka.schema_registry.avro import AvroDeserializer, AvroSerializer
from confluent_kafka.schema_registry.json_schema import JSONDeserializer, JSONSerializer
from confluent_kafka.schema_registry.protobuf import ProtobufDeserializer, ProtobufSerializer
from confluent_kafka.serialization import MessageField, SerializationContext
from google.protobuf import descriptor_pb2, message_factory


class Formats:
    """The serializers and deserializers, by topic."""

    def __init__(self, schemas: Path, registry: SchemaRegistryClient) -> None:
        files = descriptor_pb2.FileDescriptorSet.FromString((schemas / "order.desc").read_bytes()).file
        for field in files[0].message_type[0].field:
            field.ClearField("json_name")  # as in generated code; the registry would keep it as an option
        self.order = message_factory.GetMessages(files)["klamm.Order"]
        avro, json_schema = (schemas / "order.avsc").read_text(), (schemas / "order.schema.json").read_text()
        self.serializers: dict[str, Any] = {
            "avro": AvroSerializer(registry, avro),
            "json": JSONSerializer(json_schema, registry),
            "protobuf": ProtobufSerializer(self.order, registry),
        }
        self.deserializers: dict[str, Any] = {
            "avro": AvroDeserializer(registry),
            "json": JSONDeserializer(json_schema, schema_registry_client=registry),
            "protobuf": ProtobufDeserializer(self.order, schema_registry_client=registry),
        }


def write(bootstrap: str, formats: Formats) -> None:
    producer = Producer({"bootstrap.servers": bootstrap})
    for topic, serializer in formats.serializers.items():
        order = {"name": "python", "count": 1}
        content = formats.order(**order) if topic == "protobuf" else order
        producer.produce(topic, serializer(content, SerializationContext(topic, MessageField.VALUE)))
    assert producer.flush(30) == 0


def read(bootstrap: str, formats: Formats, counts: dict[str, int]) -> None:
    consumer = Consumer({"bootstrap.servers": bootstrap, "group.id": "python"})
    for topic, count in counts.items():
        consumer.assign([TopicPartition(topic, 0, 0)])
        for _ in range(count):
            message = consumer.poll(30)
            assert message is not None and message.error() is None, message
            context = SerializationContext(topic, MessageField.VALUE)
            order = formats.deserializers[topic](message.value(), context)
            if topic == "protobuf":
                order = {"name": order.name, "count": order.count}
            print(json.dumps([topic, order["name"], order["count"]]))
    consumer.close()


bootstrap, url, schemas, command, *rest = sys.argv[1:]
formats = Formats(Path(schemas), SchemaRegistryClient({"url": url}))
if command == "write":
    write(bootstrap, formats)
else:
    read(bootstrap, formats, json.loads(rest[0]))
