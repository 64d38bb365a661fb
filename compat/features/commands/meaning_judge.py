"""Judges whether records keep their meaning on the routes between two clusters whose schema ids differ.

Confluent's serializers write the source, and Confluent's deserializers read the target. Each key's newest value must be
the same in both, or klamm must have refused and left the target as it was. A warning counts for nothing. A `Case` is a
source topic, and a route is a function that moves its records.
"""

from __future__ import annotations

import json
import time
from collections.abc import Callable
from itertools import count
from pathlib import Path
from typing import Any, NamedTuple

from confluent_kafka import Consumer, Producer, TopicPartition
from confluent_kafka.schema_registry import Schema, SchemaReference, SchemaRegistryClient, header_schema_id_serializer
from confluent_kafka.schema_registry.avro import AvroDeserializer, AvroSerializer
from confluent_kafka.schema_registry.json_schema import JSONDeserializer, JSONSerializer
from confluent_kafka.schema_registry.protobuf import ProtobufDeserializer, ProtobufSerializer
from confluent_kafka.serialization import MessageField, SerializationContext
from google.protobuf import descriptor_pb2, descriptor_pool, message_factory

from compat.features.commands.in_process import klamm
from klamm.testing import Cluster, ClusterError
from tests.console.running import Console

PARTITIONS = 3
_KEYS = 12
_TIMEOUT_S = 60
_DAY_MS = 86_400_000


def _avro(name: str, *fields: str, kind: str = "long", references: Any = ()) -> Schema:
    rows = [{"name": field, "type": kind} for field in fields]
    return Schema(json.dumps({"type": "record", "name": name, "fields": rows}), "AVRO", list(references))


def _priced(subject: str) -> Schema:
    return _avro("Priced", "price", kind="Money", references=[SchemaReference("Money", subject, 1)])


def _json(title: str, kind: str) -> Schema:
    return Schema(json.dumps({"title": title, "type": "object", "properties": {"cents": {"type": kind}}}), "JSON")


def _proto(*names: str) -> Schema:
    messages = "".join(f"message {name} {{ int32 cents = 1; }}\n" for name in names)
    return Schema(f'syntax = "proto3";\n{messages}', "PROTOBUF")


def _second_message() -> Any:
    file = descriptor_pb2.FileDescriptorProto(name="money.proto", syntax="proto3")
    for name in ("Refunded", "Paid"):
        file.message_type.add(name=name).field.add(name="cents", number=1, type="TYPE_INT32", label="LABEL_OPTIONAL")
    pool = descriptor_pool.DescriptorPool()
    pool.Add(file)
    return message_factory.GetMessageClass(pool.FindMessageTypeByName("Paid"))


Paid = _second_message()
_PAYMENT, _PAYMENT_KEY = _avro("Payment", "account", "cents"), _avro("PaymentKey", "id")
_SWAPPED = _avro("Transfer", "account", "cents"), _avro("Transfer", "cents", "account")
_LOOK_ALIKES = [
    (_PAYMENT, _avro("Refund", "order", "refunded")),
    (_PAYMENT_KEY, _avro("RefundKey", "order")),
    (_avro("Money", "cents"), _avro("Money", "dollars")),
    (_priced("subject-2"), _priced("look-alike-2")),
    (_proto("Refunded", "Paid"), _proto("Paid", "Refunded")),
    (_json("Paid", "integer"), _json("Refunded", "number")),
    _SWAPPED,
    (_avro("Unregistered", "account", "cents"), _avro("Stock", "item", "count")),
]
"""The source's schemas, each with the one that has its id in the target."""


class Case(NamedTuple):
    """A source topic. `word` must occur in what klamm says if it refuses the records."""

    word: str
    value: Schema | None = None
    key: Schema | None = None
    content: Callable[[int], Any] = lambda number: {"account": number, "cents": 10**12}
    has_id_in_header: bool = False
    has_subject: bool = True
    """Whether the target's subjects have the schemas."""
    earlier_version: Schema | None = None
    """A version that the target's subject has before the right one."""
    splits_keys: bool = False
    age_ms: int = 0
    updates_target: bool = False
    """Whether the target already has the keys, where librdkafka puts them. The source then has one partition."""


CASES = {
    "avro": Case("schema", _PAYMENT, _PAYMENT_KEY),
    "eight-bytes": Case(
        "schema", _PAYMENT, content=lambda number: {"account": number, "cents": 350}, has_subject=False
    ),
    "reference": Case("schema", _priced("subject-2"), content=lambda number: {"price": {"cents": number}}),
    "protobuf": Case("schema", _proto("Refunded", "Paid"), content=lambda number: Paid(cents=number + 1)),
    "json-schema": Case("schema", _json("Paid", "integer")),
    "header": Case("schema", _PAYMENT, has_id_in_header=True),
    "versions": Case("schema", _SWAPPED[0], earlier_version=_SWAPPED[1]),
    "unregistered": Case("schema", _avro("Unregistered", "account", "cents"), has_subject=False),
    "split-keys": Case("order", splits_keys=True),
    "updates": Case("key-placement", updates_target=True),
    "old": Case("retention", age_ms=10 * _DAY_MS),
}


class Verdict(NamedTuple):
    is_same: bool
    refusal: str
    """The error with which the writing side has failed, or ""."""
    is_unchanged: bool

    def is_right(self, case: Case) -> bool:
        return self.is_unchanged and case.word in self.refusal if self.refusal else self.is_same


KNOWN_LIMITS = {
    # These dumps have no fingerprints. The id stands for another version of the right subject, which decodes the bytes
    # too. A restore into the source's own registry looks exactly the same.
    ("bare", "versions"),
    # The id is of another topic's subject, and the target topic has none. Dead letters look the same, so it only warns.
    ("bare", "eight-bytes"),
    ("bare", "unregistered"),
}
"""The routes and cases that change the meaning, because klamm cannot know."""


def _registry(cluster: Cluster) -> Any:
    return SchemaRegistryClient({"url": cluster.registry_url})


def _messages(cluster: Cluster, topic: str) -> list[Any]:
    settings = {"group.id": "judge", "enable.partition.eof": True, "enable.auto.commit": False, "fetch.wait.max.ms": 5}
    consumer = Consumer({**cluster.client_config, **settings})
    waiting = set(consumer.list_topics(topic, _TIMEOUT_S).topics[topic].partitions)
    consumer.assign([TopicPartition(topic, index, -2) for index in waiting])
    messages = []
    while waiting:
        message = consumer.poll(_TIMEOUT_S)
        assert message is not None
        if message.error():
            waiting.discard(message.partition())
        else:
            messages.append(message)
    consumer.close()
    return messages


def _meaning(registry: Any, message: Any, part: str, schema: Schema | None) -> str:
    """Return a key or value as Confluent's deserializer reads it, with the schema that its id stands for."""
    data = getattr(message, part)()
    if schema is None:
        return repr(data)
    context = SerializationContext(message.topic(), MessageField(part), message.headers())
    try:
        if schema.schema_type == "AVRO":
            return json.dumps(AvroDeserializer(registry)(data, context), sort_keys=True)
        # These two return the same fields whatever the id says, but consumers in Java choose the class by it.
        text = registry.get_schema(int.from_bytes(data[1:5])).schema_str
        if schema.schema_type == "JSON":
            return repr((JSONDeserializer(None, schema_registry_client=registry)(data, context), text))
        return repr((ProtobufDeserializer(Paid)(data, context), text, data[5:7]))
    except Exception as error:
        return f"unreadable: {error}"


class Judge:
    """Fills two clusters, which need a registry and a console, and tries routes between them."""

    def __init__(self, source: Cluster, target: Cluster, folder: Path) -> None:
        self.source, self.target, self.folder = source, target, folder
        self._numbers = count()
        self._registries = {source: _registry(source), target: _registry(target)}
        for number, (schema, look_alike) in enumerate(_LOOK_ALIKES):
            self._registries[source].register_schema(f"subject-{number}", schema)
            self._registries[target].register_schema(f"look-alike-{number}", look_alike)
        self._registries[target].register_schema("subject-2", _LOOK_ALIKES[2][0])
        for name, case in CASES.items():
            source.create_topic(name, 1 if case.updates_target else PARTITIONS, config={"retention.ms": -1})
            self._register(source, name, case)
            self._fill(name, case)

    def _register(self, cluster: Cluster, topic: str, case: Case) -> None:
        for part, schema in ("key", case.key), ("value", case.earlier_version), ("value", case.value):
            if schema is not None:
                self._registries[cluster].register_schema(f"{topic}-{part}", schema)

    def _serialized(self, case: Case, schema: Schema | None, content: Any, context: Any) -> Any:
        if schema is None:
            return json.dumps(content)
        registry = self._registries[self.source]
        settings: dict[str, Any] = {"auto.register.schemas": False, "use.latest.version": True}
        if case.has_id_in_header:
            settings["schema.id.serializer"] = header_schema_id_serializer
        if schema.schema_type == "PROTOBUF":
            return ProtobufSerializer(Paid, registry, settings)(content, context)
        if schema.schema_type == "JSON":
            return JSONSerializer(schema, registry, conf=settings)(content, context)
        return AvroSerializer(registry, schema, conf=settings)(content, context)

    def _fill(self, topic: str, case: Case) -> None:
        producer = Producer(self.source.client_config)
        now_ms = int(time.time() * 1000) - case.age_ms
        for number in range(2 * _KEYS):
            headers: list[Any] = []
            key, value = (
                self._serialized(case, schema, content, SerializationContext(topic, MessageField(part), headers))
                for part, schema, content in (
                    ("key", case.key, {"id": number % _KEYS}),
                    ("value", case.value, case.content(number)),
                )
            )
            index = (number + number // _KEYS) % PARTITIONS if case.splits_keys else -1
            producer.produce(topic, value, key, index, timestamp=now_ms - 1000 + number, headers=headers)
        assert producer.flush(_TIMEOUT_S) == 0

    def new_target(self, cluster: Cluster, name: str) -> str:
        case, topic = CASES[name], f"to{next(self._numbers)}"
        cluster.create_topic(topic, PARTITIONS)
        if case.has_subject:
            self._register(cluster, topic, case)
        if case.updates_target:
            producer = Producer(cluster.client_config)
            for number in range(_KEYS):
                producer.produce(topic, "outdated", json.dumps({"id": number}), timestamp=int(time.time() - 60) * 1000)
            assert producer.flush(_TIMEOUT_S) == 0
        return topic

    def _newest(self, cluster: Cluster, topic: str, case: Case) -> dict[str, list[str]]:
        """Return each key's last value in each of its partitions, from the oldest to the newest."""
        registry = self._registries.get(cluster) or _registry(cluster)
        last = {(each.partition(), each.key()): each for each in _messages(cluster, topic)}
        values: dict[str, list[str]] = {}
        for message in sorted(last.values(), key=lambda each: each.timestamp()[1]):
            key = _meaning(registry, message, "key", case.key)
            values.setdefault(key, []).append(_meaning(registry, message, "value", case.value))
        return values

    def compare(self, name: str, cluster: Cluster, topic: str, refusal: str) -> Verdict:
        case = CASES[name]
        is_unchanged = all(each.value() == b"outdated" for each in _messages(cluster, topic))
        if case.age_ms:
            cluster.advance("10m")  # retention runs every five minutes
        expected, arrived = self._newest(self.source, name, case), self._newest(cluster, topic, case)
        assert len(expected) == _KEYS and "unreadable" not in str(expected), expected
        is_same = arrived in (expected, {key: values[-1:] for key, values in expected.items()})
        return Verdict(is_same, refusal, is_unchanged)

    # -- ways out

    def raw(self, name: str) -> str:
        done = klamm("consume", name, "--exit", "--json", "-b", self.source.bootstrap_servers)
        return done.out

    def raw_without_fingerprints(self, name: str) -> str:
        """Return the dump of a cluster whose registry klamm does not know."""
        return klamm("consume", name, "--exit", "--json", "--registry=", "-b", self.source.bootstrap_servers).out

    def decoded(self, name: str) -> str:
        options = "-b", self.source.bootstrap_servers, "-r", self.source.registry_url
        done = klamm("consume", name, "--exit", "--json", *options)
        return done.out

    def decoded_without_fingerprints(self, name: str) -> str:
        """Return the dump as earlier releases have written it."""
        text = self.decoded(name)
        rows = [json.loads(line) for line in text.splitlines()]
        kept = [{field: row[field] for field in row if "fingerprint" not in field} for row in rows]
        return "".join(f"{json.dumps(row)}\n" for row in kept)

    def exported(self, name: str) -> str:
        console = Console({"console": self.source.console_url})
        return bytes(console.ask(f"/api/export?topic={name}&format=jsonl&start=oldest").body).decode()

    # -- ways in

    def produce(self, name: str, way_out: str, options: str) -> Verdict:
        text = getattr(self, way_out)(name)
        topic = self.new_target(self.target, name)
        if CASES[name].value is None:
            options = options.replace("--value-schema latest", "")
        words = options.replace("URL", self.target.registry_url).split()
        done = klamm("produce", topic, "--json", "-b", self.target.bootstrap_servers, *words, stdin=text)
        return self.compare(name, self.target, topic, done.err if done.status else "")

    def seed(self, name: str, way_out: str) -> Verdict:
        text = getattr(self, way_out)(name)
        (self.folder / "seed").write_text(text, encoding="utf-8")
        try:
            with Cluster(seed=self.folder / "seed", registry=True) as seeded:
                return self.compare(name, seeded, name, "")
        except ClusterError as error:
            return Verdict(is_same=False, refusal=str(error), is_unchanged=True)

    def copy(self, name: str, options: str) -> Verdict:
        topic = self.new_target(self.source, name)
        done = klamm("copy", name, topic, "-b", self.source.bootstrap_servers, *options.split())
        return self.compare(name, self.source, topic, done.err if done.status else "")

    def console_copy(self, name: str) -> Verdict:
        topic = self.new_target(self.source, name)
        return self.compare(name, self.source, topic, self._post("records/copy", topic=name, to=topic, dry_run=False))

    def _post(self, route: str, **fields: Any) -> str:
        """Send a request to the source's console, and return its error or ""."""
        console = Console({"console": self.source.console_url})
        response = console.ask(f"/api/{route}", json.dumps(fields).encode(), Content_Type="application/json")
        return response.json.get("error") or ""

    def console_produce(self, name: str) -> Verdict:
        """Enter each record in the console of the same cluster, from the oldest to the newest."""
        topic, refusal = self.new_target(self.source, name), ""
        for each in sorted(_messages(self.source, name), key=lambda each: each.timestamp()[1]):
            fields = {part: {"format": "hex", "text": getattr(each, part)().hex()} for part in ("key", "value")}
            headers = [[header, {"format": "hex", "text": data.hex()}] for header, data in each.headers() or ()]
            if refusal := self._post("records", topic=topic, timestamp=each.timestamp()[1], headers=headers, **fields):
                break
        return self.compare(name, self.source, topic, refusal)


ROUTES: dict[str, Callable[[Judge, str], Verdict]] = {
    "raw": lambda judge, name: judge.produce(name, "raw", ""),
    "raw-same": lambda judge, name: judge.produce(name, "raw", "--partitioner same"),
    "raw-registry": lambda judge, name: judge.produce(name, "raw", "-r URL --partitioner auto"),
    "bare": lambda judge, name: judge.produce(name, "raw_without_fingerprints", ""),
    "decoded": lambda judge, name: judge.produce(name, "decoded", "-r URL"),
    "decoded-latest": lambda judge, name: judge.produce(name, "decoded", "-r URL --value-schema latest"),
    "earlier-dump": lambda judge, name: judge.produce(name, "decoded_without_fingerprints", "-r URL"),
    "export": lambda judge, name: judge.produce(name, "exported", ""),
    "export-registry": lambda judge, name: judge.produce(name, "exported", "-r URL"),
    "export-latest": lambda judge, name: judge.produce(name, "exported", "-r URL --value-schema latest"),
    "raw-seed": lambda judge, name: judge.seed(name, "raw"),
    "export-seed": lambda judge, name: judge.seed(name, "exported"),
    "copy": lambda judge, name: judge.copy(name, ""),
    "copy-timestamps": lambda judge, name: judge.copy(name, "--keep-timestamps"),
    "console-copy": Judge.console_copy,
    "console-produce": Judge.console_produce,
}
