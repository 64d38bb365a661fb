"""A small billing application, which is correct or has one planted bug.

It reads orders, and writes an invoice for each. An order that is not JSON goes to a dead-letter topic. Its timing says
when an order's last record is written:

- "early": before the order is committed.
- "queued": the record is made before the commit, and leaves the producer's queue when the application stops.
- "late": the record is made after the commit, as by a retry or a worker thread.
"""

import json
import threading
import time
from contextlib import closing, contextmanager
from http.server import BaseHTTPRequestHandler, HTTPServer
from urllib.request import urlopen

from confluent_kafka import AcknowledgeType, Consumer, Producer, ShareConsumer, TopicPartition
from kafka import KafkaConsumer

from compat.harness.waiting import wait_until

QUIET = {"log_level": 0}
QUICK = {"fetch.wait.max.ms": 10, "auto.offset.reset": "earliest", "enable.auto.commit": False, **QUIET}
DELAY_S = 0.05


def outputs(order, bug):
    """Return the topics and values that an order causes."""
    try:
        invoice = "invoices", json.dumps({"type": "invoice", "cups": json.loads(order)["cups"]})
    except ValueError:
        return [("orders-dlq", order)]
    return {
        "dead letter": [invoice, ("orders-dlq", order)],
        "dead letter in -dlt": [invoice, ("orders-dlt", order)],
        "duplicate": [invoice, invoice],
        "refund": [invoice, ("invoices", json.dumps({"type": "refund"}))],
        "no invoice": [],
    }.get(bug, [invoice])


def billing(config, bug, timing, *, reads_prices=False):
    if bug == "starts at latest":
        return _billing_from_latest(config)
    if reads_prices:
        read_one(config, "prices")
    prompt = Producer(config | QUIET | {"linger.ms": 0})
    queue = Producer(config | QUIET | {"linger.ms": 100_000})
    with closing(Consumer(config | QUICK | {"group.id": "billing"})) as consumer, queue:
        consumer.subscribe(["refunds" if bug == "reads another topic" else "orders"])
        while True:
            if (order := consumer.poll(0.01)) is None:
                continue
            if bug == "ends":
                return None
            records = outputs(order.value(), bug)
            _send(prompt, records if timing == "early" else records[:-1])
            if timing == "queued" and records:
                queue.produce(*records[-1])
                time.sleep(0.002)  # a timestamp has whole milliseconds
            consumer.commit(order, asynchronous=False)
            if timing == "late":
                try:
                    time.sleep(DELAY_S)
                finally:  # also if the application is stopped meanwhile
                    _send(prompt, records[-1:])


def _send(producer, records):
    for record in records:
        producer.produce(*record)
    assert producer.flush(30) == 0


def _billing_from_latest(config):
    """Like Java's consumer, kafka-python commits the position at which it starts."""
    servers = config["bootstrap.servers"]
    with closing(KafkaConsumer("orders", bootstrap_servers=servers, group_id="billing")) as consumer:
        wait_until(lambda: (consumer.poll(10), consumer.assignment())[1])
        consumer.position(*consumer.assignment())
        consumer.commit()
        while True:
            consumer.poll(10)


def worker(config, bug):
    """Process the orders as a member of a share group. The first attempt at each order fails."""
    with ShareConsumer(config | QUIET | {"group.id": "billing", "share.acknowledgement.mode": "explicit"}) as consumer:
        consumer.subscribe(["orders"])
        while True:
            for order in consumer.poll(0.01):
                has_failed = bug == "always fails" or order.delivery_count() == 1
                consumer.acknowledge(order, AcknowledgeType.RELEASE if has_failed else AcknowledgeType.ACCEPT)


def read_one(config, topic):
    """Return a topic's first value, as a consumer without a group reads it."""
    with closing(Consumer(config | QUICK | {"group.id": "unused", "client.id": "reader"})) as consumer:
        consumer.assign([TopicPartition(topic, 0, 0)])
        return wait_until(lambda: (record := consumer.poll(0.01)) and not record.error() and record.value())


@contextmanager
def order_form(config):
    """Serve the shop's HTTP endpoint, which writes an order. Yields a function that posts to it."""
    producer = Producer(config | QUIET | {"linger.ms": 0})

    class Handler(BaseHTTPRequestHandler):
        def do_POST(self):
            _send(producer, [("orders", self.rfile.read(int(self.headers["Content-Length"])))])
            self.send_response(204)
            self.end_headers()

        def log_message(self, *_):
            pass

    with HTTPServer(("127.0.0.1", 0), Handler) as server:
        thread = threading.Thread(target=server.serve_forever, args=[0.01])
        thread.start()
        try:
            yield lambda order: urlopen(f"http://127.0.0.1:{server.server_port}", order.encode()).close()
        finally:
            server.shutdown()
            thread.join()
