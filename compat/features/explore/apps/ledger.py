"""Books each order in a ledger exactly once, with confluent-kafka's transactions."""

import faulthandler
import json
import os
import signal
import sys
import threading

from confluent_kafka import Consumer, KafkaException, Message, Producer, TopicPartition

HANG_S = 10
"""If the coordinator's broker is gone, librdkafka 2.16 can ignore the timeout of send_offsets_to_transaction()."""
FIXED = "--fixed" in sys.argv
SERVERS = os.environ["KAFKA_BOOTSTRAP_SERVERS"]


def book(message: Message, producer: Producer) -> None:
    try:
        order = json.loads(message.value())
        entry = {"order": order["id"], "account": order["customer"], "cents": -350 * order["cups"]}
    except (ValueError, KeyError, TypeError) as error:
        print(f"skipping offset {message.offset()}: {error!r}", flush=True)
        return
    producer.produce("ledger", json.dumps(entry), message.key())


def process(message: Message, consumer: Consumer, producer: Producer) -> None:
    topic, partition, offset = message.topic(), message.partition(), message.offset()
    producer.begin_transaction()
    try:
        book(message, producer)
        if FIXED:
            offsets = [TopicPartition(topic, partition, offset + 1)]
            faulthandler.dump_traceback_later(HANG_S, exit=True)
            try:
                producer.send_offsets_to_transaction(offsets, consumer.consumer_group_metadata())
            finally:
                faulthandler.cancel_dump_traceback_later()
        producer.commit_transaction()
    except KafkaException as error:
        if not error.args[0].txn_requires_abort():
            raise
        print(f"aborting: {error}", flush=True)
        producer.abort_transaction()
        if FIXED:  # Bug: no-rewind-after-abort
            consumer.seek(TopicPartition(topic, partition, offset))
        return
    if not FIXED:  # Bug: commit-outside-transaction
        consumer.commit(message, asynchronous=False)


def main() -> None:
    stopping = threading.Event()
    signal.signal(signal.SIGTERM, lambda *_: stopping.set())
    instance = os.environ.get("KLAMM_INSTANCE", "1")
    # After a re-bootstrap, librdkafka 2.16 can wait forever in send_offsets_to_transaction().
    recovery = {"metadata.recovery.strategy": "none"}
    producer = Producer({"bootstrap.servers": SERVERS, "transactional.id": f"ledger-{instance}"} | recovery)
    producer.init_transactions()
    consumer = Consumer(
        {
            "bootstrap.servers": SERVERS,
            "group.id": "ledger",
            "auto.offset.reset": "earliest",
            "enable.auto.commit": False,
            "isolation.level": "read_committed" if FIXED else "read_uncommitted",  # Bug: read-uncommitted
        }
    )
    consumer.subscribe(["orders"])
    while not stopping.is_set():
        message = consumer.poll(0.2)
        if message is None:
            continue
        if message.error():
            print(message.error(), flush=True)
        else:
            process(message, consumer, producer)
    consumer.close()


if __name__ == "__main__":
    main()
