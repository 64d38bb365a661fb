"""Writes and reads values with confluent-kafka and Confluent's serializers, as a user's own code would.

As a script, it converts between a topic and lines of JSON. Its arguments are `write` or `read`, and a `Topic` as JSON.
It imports only the libraries that a schema's type needs, because its startup counts.
"""

from __future__ import annotations

import json
import sys
from collections.abc import Callable, Iterable, Iterator
from contextlib import closing
from typing import Any, Final, NamedTuple

from confluent_kafka import Consumer, Producer, TopicPartition
from confluent_kafka.serialization import MessageField, SerializationContext

_TIMEOUT_S: Final = 200


class Topic(NamedTuple):
    """A topic with one partition. For Protobuf, `schema` is the hex form of the descriptor that protoc would embed."""

    bootstrap: str
    registry_url: str
    name: str
    kind: str
    schema: str
    record_count: int


def _message_class(descriptor_hex: str) -> Any:
    from google.protobuf.descriptor_pool import DescriptorPool
    from google.protobuf.message_factory import GetMessageClass

    file = DescriptorPool().AddSerializedFile(bytes.fromhex(descriptor_hex))
    return GetMessageClass(file.message_types_by_name["Order"])


def _serdes(topic: Topic) -> tuple[Callable[..., Any], Callable[..., Any]]:
    """Return the functions that serialize a dict, and that deserialize into a dict."""
    from confluent_kafka.schema_registry import SchemaRegistryClient

    registry = SchemaRegistryClient({"url": topic.registry_url})
    latest = {"auto.register.schemas": False, "use.latest.version": True}
    if topic.kind == "AVRO":
        from confluent_kafka.schema_registry.avro import AvroDeserializer, AvroSerializer

        return AvroSerializer(registry, topic.schema, conf=latest), AvroDeserializer(registry)
    if topic.kind == "JSON":
        from confluent_kafka.schema_registry.json_schema import JSONDeserializer, JSONSerializer

        return JSONSerializer(topic.schema, registry, conf=latest), JSONDeserializer(topic.schema, None, registry)
    from confluent_kafka.schema_registry.protobuf import ProtobufDeserializer, ProtobufSerializer
    from google.protobuf.json_format import MessageToDict, ParseDict

    order = _message_class(topic.schema)
    serializer, deserializer = ProtobufSerializer(order, registry, latest), ProtobufDeserializer(order)
    return (
        lambda value, context: serializer(ParseDict(value, order()), context),
        lambda data, context: MessageToDict(deserializer(data, context)),
    )


def raw_values(bootstrap: str, name: str, count: int) -> Iterator[Any]:
    settings = {"group.id": "unused", "enable.auto.commit": False, "fetch.wait.max.ms": 10, "log_level": 0}
    with closing(Consumer({"bootstrap.servers": bootstrap, **settings})) as consumer:
        consumer.assign([TopicPartition(name, 0, 0)])
        while count:
            messages = consumer.consume(min(count, 1000), _TIMEOUT_S)
            assert messages
            count -= len(messages)
            yield from (message.value() for message in messages)


def write(topic: Topic, values: Iterable[Any]) -> None:
    (serialize, _), context = _serdes(topic), SerializationContext(topic.name, MessageField.VALUE)
    producer = Producer({"bootstrap.servers": topic.bootstrap, "queue.buffering.max.messages": 0, "log_level": 0})
    for value in values:
        producer.produce(topic.name, serialize(value, context))
    assert producer.flush(_TIMEOUT_S) == 0


def read(topic: Topic) -> Iterator[Any]:
    (_, deserialize), context = _serdes(topic), SerializationContext(topic.name, MessageField.VALUE)
    return (deserialize(data, context) for data in raw_values(topic.bootstrap, topic.name, topic.record_count))


def main() -> None:
    action, topic = sys.argv[1], Topic(*json.loads(sys.argv[2]))
    if action == "write":
        write(topic, map(json.loads, sys.stdin.buffer))
    else:
        sys.stdout.writelines(json.dumps(value) + "\n" for value in read(topic))


if __name__ == "__main__":
    main()
