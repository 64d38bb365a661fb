"""Real clients that make the four mistakes, or only seem to."""

from contextlib import closing, contextmanager

from confluent_kafka import Consumer, Producer, TopicPartition

from compat.harness.waiting import wait_until

KEYS = [f"customer-{number}" for number in range(8)]


def observed(cluster, **arguments):
    return [(each["kind"], each["text"]) for each in cluster.report(**arguments)["observations"]]


def kinds(cluster, **arguments):
    return [kind for kind, _ in observed(cluster, **arguments)]


def new_producer(cluster, **config):
    config = {key.replace("_", "."): value for key, value in config.items()}
    return Producer({"bootstrap.servers": cluster.bootstrap_servers, "linger.ms": 0, **config})


def send(producer, topic, keys=(None,), **arguments):
    producer.list_topics(topic, 30)  # otherwise librdkafka can wait a second for the topic's metadata
    for key in keys:
        producer.produce(topic, b"value", key, **arguments)
    assert producer.flush(30) == 0


def fill(cluster, topic, count, partitions=1, **arguments):
    rows = [{"value": "v", "partition": index} for index in range(partitions) for _ in range(count)]
    cluster.produce(topic, records=rows, **arguments)


@contextmanager
def consumer(cluster, topic=None, shift=None, **config):
    """A consumer of the group `billing`. With `shift`, it adds that to the committed offsets when it resumes."""
    config = {
        "bootstrap.servers": cluster.bootstrap_servers, "group.id": "billing", "client.id": "app",
        "auto.offset.reset": "earliest", "enable.auto.commit": False, "fetch.wait.max.ms": 10,
        **{key.replace("_", "."): value for key, value in config.items()},
    }  # fmt: skip

    def on_assign(client, partitions):
        if shift is not None:
            committed = client.committed(partitions, 30)
            client.assign([TopicPartition(topic, each.partition, each.offset + shift(each)) for each in committed])

    with closing(Consumer(config)) as client:
        if topic is not None:
            client.subscribe([topic], on_assign=on_assign)
        yield client


def take(client, count):
    records = []

    def has_all():
        records.extend(client.consume(count - len(records), 0.02))
        return len(records) == count

    wait_until(has_all, f"the consumer has {count} records")
    return records


def commit(client, record, plus):
    client.commit(
        offsets=[TopicPartition(record.topic(), record.partition(), record.offset() + plus)], asynchronous=False
    )


def make_all_mistakes(cluster):
    """Make each mistake once, in topics that must not exist yet."""
    for topic in ("mails", "low", "high", "keyed"):
        cluster.create_topic(topic, partitions=3)
    for _ in range(10):
        send(new_producer(cluster, client_id="<b>mailer"), "mails", partition=1)
    fill(cluster, "low", 2, 3)
    with consumer(cluster, "low", group_id="low") as client:
        for record in take(client, 6):
            commit(client, record, 0)
    fill(cluster, "high", 3, 3)
    cluster.seek("billing", "high", to=1)
    with consumer(cluster, "high", lambda _: 1) as client:
        take(client, 3)
    cluster.produce("keyed", records=[{"key": key, "value": "v"} for key in KEYS])
    send(new_producer(cluster), "keyed", KEYS)
    return ["producer-per-message", "commit-too-low", "resume-too-high", "key-in-two-partitions"]
