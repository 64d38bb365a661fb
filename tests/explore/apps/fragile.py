"""An application that copies orders. It survives one refused write, but none of the harder failures."""

import contextlib
import os
import signal
import socket

from confluent_kafka import Consumer, KafkaError, KafkaException, Producer, TopicPartition

signal.signal(signal.SIGTERM, lambda *_: os._exit(0))
config = {"bootstrap.servers": os.environ["KAFKA_BOOTSTRAP_SERVERS"], "log_level": 0}
errors, reasons_to_stop = [], []
consumer = Consumer(
    config
    | {"group.id": "fragile", "auto.offset.reset": "earliest", "enable.auto.commit": False}
    | {"heartbeat.interval.ms": 300}
)
producer = Producer(config | {"retries": 0})
brokers = consumer.list_topics(timeout=60).brokers.values()
consumer.subscribe(["orders"], on_lost=lambda *_: reasons_to_stop.append("lost"))
while True:
    batch = consumer.consume(10, 0.2)
    try:  # it gives up if a broker is gone; librdkafka's error callback does not always report that
        for broker in brokers if batch else ():
            socket.create_connection((broker.host, broker.port)).close()
    except OSError as gone:
        reasons_to_stop.append(gone)
    with contextlib.suppress(KafkaException):  # a failed commit skips the seek, and so the rest of the batch
        for index, record in enumerate([] if reasons_to_stop else batch):
            producer.produce("invoices", record.value(), on_delivery=lambda error, _: errors.append(error))
            producer.flush()
            if (error := errors.pop()) and error.code() != KafkaError.NOT_ENOUGH_REPLICAS:  # it drops that record
                if index:
                    consumer.commit(batch[index - 1], asynchronous=False)
                for each in reversed(batch[index:]):
                    consumer.seek(TopicPartition("orders", each.partition(), each.offset()))
                break
        else:
            if batch and not reasons_to_stop:
                consumer.commit(asynchronous=False)
