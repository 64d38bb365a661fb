"""A small application that sends each order to a database, but commits it even if that has failed."""

import contextlib
import os
import socket
import sys

from confluent_kafka import Consumer

config = {"group.id": "store", "auto.offset.reset": "earliest", "enable.auto.commit": False}
consumer = Consumer(config | {"bootstrap.servers": os.environ["KAFKA_BOOTSTRAP_SERVERS"]})
consumer.subscribe(["orders"])
while True:
    if (record := consumer.poll(0.1)) is not None and not record.error():
        row = f"{record.key().decode()}|password=hunter2|{100 + record.offset()}|orders-{record.partition()}\n"
        with contextlib.suppress(OSError), socket.create_connection(("127.0.0.1", int(sys.argv[1]))) as database:
            database.sendall(row.encode())
            database.recv(100)
        consumer.commit(record, asynchronous=False)
