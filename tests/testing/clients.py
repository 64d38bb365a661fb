"""Uses a broker as an application would, through a C client that Python-level patches cannot affect."""

from confluent_kafka import Consumer, Producer

_POLLS_MAX = 600
"""Of 50 ms each. They are counted because the clock may be frozen."""


def use(cluster, topic="orders", codecs=("none",)):
    """Create a topic, produce to it, and read it in a group. Returns the timestamps that the broker gave, in ms."""
    cluster.create_topic(topic, config={"message.timestamp.type": "LogAppendTime"})
    settings, errors = {**cluster.client_config, "log_level": 0}, []
    values = [codec.encode() * 100 for codec in codecs]
    for codec, value in zip(codecs, values, strict=True):
        producer = Producer({**settings, "compression.type": codec, "linger.ms": 0})
        producer.produce(topic, value, on_delivery=lambda error, _: errors.append(error))
        assert producer.flush(30) == 0
    assert errors == [None] * len(codecs)
    consumer = Consumer({**settings, "group.id": topic, "auto.offset.reset": "earliest", "fetch.wait.max.ms": 10})
    consumer.subscribe([topic])
    records = []
    for _ in range(_POLLS_MAX):
        records += [record for record in consumer.consume(len(values), 0.05) if not record.error()]
        if len(records) == len(values):
            break
    consumer.close()
    assert [record.value() for record in records] == values
    return [record.timestamp()[1] for record in records]
