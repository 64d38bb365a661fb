"""The rows of the benchmark. Each function measures klamm and then its peer, and returns the seconds of both."""

from __future__ import annotations

import io
import json
import shlex
import time
import uuid
from collections.abc import Callable
from contextlib import closing
from functools import cache, partial
from typing import Any, Final, NamedTuple

import fastavro
from confluent_kafka import Consumer, Producer

from compat.bench import measure
from compat.bench.everyday import with_confluent
from compat.bench.everyday.in_test import register
from compat.bench.everyday.installation import FOLDER, Broker, Installation
from compat.bench.everyday.orders import SCHEMAS, orders
from compat.bench.everyday.with_confluent import Topic
from klamm.schemas import kinds
from klamm.schemas.protobuf.values import ProtobufCodec

_TIMEOUT_S: Final = 200
_LOOP_TURN: Final = 50
"""How many records one broker serves before the other has its turn. Short turns share the machine's noise."""
_OTHER_TOPICS_RULE: Final = "api=Produce,topic=other,do=error,error=NOT_ENOUGH_REPLICAS"
_KIND_NAMES: Final = {"AVRO": "avro", "PROTOBUF": "protobuf", "JSON": "json-schema"}
_AVRO: Final = fastavro.parse_schema(json.loads(SCHEMAS["AVRO"]))
_DECODING_SCRIPTS: Final = {
    "AVRO": f"""
import io, json, sys, fastavro
schema = fastavro.parse_schema(json.loads({SCHEMAS["AVRO"]!r}))
for data in sys.stdin.buffer.read().split(b"|||")[:-1]:
    sys.stdout.write(json.dumps(fastavro.schemaless_reader(io.BytesIO(data[5:]), schema)) + "\\n")
""",
    "JSON": """
import json, sys
for data in sys.stdin.buffer.read().split(b"|||")[:-1]:
    sys.stdout.write(json.dumps(json.loads(data[5:])) + "\\n")
""",
}
Seconds = tuple[float, float]


class Row(NamedTuple):
    """`measure` gets the number of records. `goal` is the highest ratio of klamm's seconds to the peer's."""

    size: int
    peer: str
    goal: float
    measure: Callable[[Installation, int], Seconds]
    warms_up: bool = True
    """False if `measure` warms up by itself."""


def _empty_topic(broker: Broker, kind: str, count: int) -> Topic:
    name, schema = broker.new_topic(), SCHEMAS[kind]
    register(broker.registry_url, name, kind, schema)
    if isinstance(codec := next(iter(kinds.codecs(kind, schema, []).values())), ProtobufCodec):
        schema = codec.descriptor.file.serialized_pb.hex()
    return Topic(broker.bootstrap, broker.registry_url, name, kind, schema, count)


@cache
def _filled_topic(broker: Broker, kind: str, count: int) -> Topic:
    topic = _empty_topic(broker, kind, count)
    with_confluent.write(topic, orders(count))
    return topic


# -- beside bare libraries


def _avro_bytes(value: Any) -> bytes:
    stream = io.BytesIO()
    stream.write(b"\0\0\0\0\1")
    fastavro.schemaless_writer(stream, _AVRO, value)
    return stream.getvalue()


def _producing(step: str, kind: str, own: Installation, count: int) -> Seconds:
    topic, values, now_ms = own.broker.new_topic(), orders(count), time.time_ns() // 1_000_000
    settings = {"bootstrap.servers": own.broker.bootstrap, "queue.buffering.max.messages": 0, "log_level": 0}
    producer = Producer(settings | ({"linger.ms": 0} if step == "produce-one" else {}))
    producer.list_topics(topic)

    def produce() -> None:
        for value in values:
            if kind:
                producer.produce(topic, _avro_bytes(value))
            else:
                producer.produce(topic, json.dumps(value), value["customer"], timestamp=now_ms)
            if step == "produce-one":
                producer.flush()
        assert producer.flush(_TIMEOUT_S) == 0

    return own.in_test(step, count, kind), own.broker.cpu_with_caller_s(produce)


def _reading_avro(own: Installation, count: int) -> Seconds:
    topic = _filled_topic(own.broker, "AVRO", count)

    def read() -> list[Any]:
        values = with_confluent.raw_values(topic.bootstrap, topic.name, count)
        return [fastavro.schemaless_reader(io.BytesIO(data[5:]), _AVRO, None) for data in values]

    return own.in_test("records", count, "AVRO"), own.broker.cpu_with_caller_s(read)


def _printing_s(own: Installation, command: str, count: int) -> float:
    cpu_s, lines = own.shell(command)
    assert len(lines) == count and json.loads(lines[-1]) == orders(count)[-1]
    return cpu_s


def _klamm(own: Installation, command: str, topic: Topic) -> str:
    return shlex.join([str(own.klamm), "-b", topic.bootstrap, command, topic.name, "-r", topic.registry_url])


def _consuming_beside_kcat(kind: str, own: Installation, count: int) -> Seconds:
    topic = _filled_topic(own.broker, kind, count)
    kcat = f"kcat -q -b {topic.bootstrap} -C -t {topic.name} -e -X fetch.wait.max.ms=10 -D '|||'"
    script = shlex.join([str(own.python), "-c", _DECODING_SCRIPTS[kind]])
    own_s = _printing_s(own, f"{_klamm(own, 'consume', topic)} -e", count)
    return own_s, _printing_s(own, f"{kcat} | {script}", count)


# -- beside Confluent's serializers


def _writing_control(kind: str, own: Installation, count: int) -> Seconds:
    write = partial(with_confluent.write, _empty_topic(own.broker, kind, count), orders(count))
    return own.in_test("produce", count, kind), own.broker.cpu_with_caller_s(write)


def _reading_control(kind: str, own: Installation, count: int) -> Seconds:
    topic = _filled_topic(own.broker, kind, count)
    return own.in_test("records", count, kind), own.broker.cpu_with_caller_s(lambda: list(with_confluent.read(topic)))


def _confluent_script(own: Installation, action: str, topic: Topic) -> str:
    return shlex.join([str(own.python), "-P", str(FOLDER / "with_confluent.py"), action, json.dumps(topic)])


def _writing_command(kind: str, own: Installation, count: int) -> Seconds:
    (own.folder / "input").write_text("".join(json.dumps(value) + "\n" for value in orders(count)))
    own_s, (summary,) = own.shell(f"{_klamm(own, 'produce', _empty_topic(own.broker, kind, count))} < input")
    assert str(count).encode() in summary.replace(b",", b"")
    peer_s, _ = own.shell(f"{_confluent_script(own, 'write', _empty_topic(own.broker, kind, count))} < input")
    return own_s, peer_s


def _reading_command(kind: str, own: Installation, count: int) -> Seconds:
    topic = _filled_topic(own.broker, kind, count)
    own_s = _printing_s(own, f"{_klamm(own, 'consume', topic)} -e", count)
    return own_s, _printing_s(own, _confluent_script(own, "read", topic), count)


# -- beside klamm itself


def _waiting(step: str, own: Installation, count: int) -> Seconds:
    return own.in_test(step, count), own.in_test(step, 0)


@cache
def _loop(own: Installation, *options: str) -> Callable[[], float]:
    """Return a function that produces, fetches and commits records one at a time, and returns the broker's CPU time."""
    broker = own.start(*options)
    topic, settings = broker.new_topic(), {"bootstrap.servers": broker.bootstrap, "log_level": 0}
    producer = own.stack.enter_context(Producer(settings | {"linger.ms": 0, "enable.idempotence": True}))
    group = {"group.id": uuid.uuid4().hex, "auto.offset.reset": "earliest", "enable.auto.commit": False}
    consumer = own.stack.enter_context(closing(Consumer(settings | group)))
    consumer.subscribe([topic])

    def turn() -> float:
        began_s = measure.cpu_s(broker.pid)
        for _ in range(_LOOP_TURN):
            producer.produce(topic, bytes(300), b"k")
            producer.flush()
            message = consumer.poll(_TIMEOUT_S)
            assert message is not None
            consumer.commit(message=message, asynchronous=False)
        return measure.cpu_s(broker.pid) - began_s

    return turn


def _with_rule(own: Installation, count: int) -> Seconds:
    ruled, plain = _loop(own, "--control", "0", "--fault", _OTHER_TOPICS_RULE), _loop(own)
    turns = [(ruled(), plain()) for _ in range(max(count // _LOOP_TURN, 1))]
    return sum(ruled_s for ruled_s, _ in turns), sum(plain_s for _, plain_s in turns)


_CONFLUENT: Final = "Confluent's serializers"
ROWS: Final = {
    "consume-json-schema": Row(20_000, "kcat and a json script", 2, partial(_consuming_beside_kcat, "JSON")),
    "consume-avro": Row(20_000, "kcat and a fastavro script", 2, partial(_consuming_beside_kcat, "AVRO")),
    "cluster.produce-avro": Row(10_000, "confluent-kafka and fastavro", 4, partial(_producing, "produce", "AVRO")),
    "cluster.records-avro": Row(10_000, "confluent-kafka and fastavro", 3, _reading_avro),
    "cluster.produce-one": Row(500, "confluent-kafka, flushing each record", 8, partial(_producing, "produce-one", "")),
    "cluster.produce-stamped": Row(30_000, "confluent-kafka and json", 2, partial(_producing, "produce-stamped", "")),
    **{
        f"serializers.{action}-{name}": Row(5000, _CONFLUENT, 1, partial(function, kind))
        for action, function in [
            ("cluster.produce", _writing_control),
            ("cluster.records", _reading_control),
            ("produce", _writing_command),
            ("consume", _reading_command),
        ]
        for kind, name in _KIND_NAMES.items()
    },
    **{
        f"waiting.{step}": Row(10_000, "an empty topic", 1, partial(_waiting, step), warms_up=False)
        for step in ("predicate", "expect", "until")
    },
    "loop-fault": Row(1000, "no fault rule", 1.2, _with_rule),
}
