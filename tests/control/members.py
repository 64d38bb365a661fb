"""Clients of librdkafka for the tests of controls. A consumer polls on a thread, like that of an application."""

import contextlib
import threading
import time

from confluent_kafka import Consumer, Producer

from klamm.client.blocking import Client

CLASSIC = {"group.protocol": "classic", "heartbeat.interval.ms": 20}
CONSUMER = {"group.protocol": "consumer"}
PROTOCOLS = {"classic": CLASSIC, "consumer": CONSUMER}


def cluster_id_of(cluster):
    with Client([cluster.bootstrap_servers], time) as client:
        return client.metadata().cluster_id


def producer_of(cluster, **settings):
    return Producer({**cluster.client_config, "log_level": 0, "linger.ms": 0, **settings})


def produce(cluster, topic, *values, partition=0):
    producer, errors = producer_of(cluster), []
    for value in values:
        producer.produce(topic, value, partition=partition, on_delivery=lambda error, _: errors.append(error))
    assert producer.flush(30) == 0
    assert not any(errors)


class Member:
    """`values`: what it has read. `losses`: how often it has lost its partitions. It commits each record."""

    def __init__(self, cluster, group, topic, protocol, settings):
        self.values, self.errors, self.losses, self.assignments = [], [], 0, 0
        own = {"group.id": group, "auto.offset.reset": "earliest", "enable.auto.commit": False, "log_level": 0}
        quick = {"fetch.wait.max.ms": 20, "fetch.error.backoff.ms": 20, "topic.metadata.refresh.interval.ms": 100}
        self._consumer = Consumer({**cluster.client_config, **own, **quick, **PROTOCOLS[protocol], **settings})
        self._consumer.subscribe(topic.split(), on_assign=self._assigned, on_lost=self._lost)
        self.is_closing = False
        self.thread = threading.Thread(target=self._poll)

    def _assigned(self, *_):
        self.assignments += 1

    def _lost(self, *_):
        self.losses += 1

    def _poll(self):
        while not self.is_closing:
            if (record := self._consumer.poll(0.01)) is None:
                continue
            if record.error():
                self.errors.append(record.error())
            else:
                self.values.append(record.value())
                self._consumer.commit(record)
        self._consumer.close()


@contextlib.contextmanager
def member(cluster, group="g", topic="t", protocol="classic", **settings):
    running = Member(cluster, group, topic, protocol, settings)
    running.thread.start()
    try:
        yield running
    finally:
        running.is_closing = True
        running.thread.join()
    assert not [error for error in running.errors if error.fatal()]
