"""A small application that sends each order to an HTTP API in seven requests. Its argument names its bug."""

import http.client
import json
import os
import sys

from confluent_kafka import Consumer

port, bug = int(sys.argv[1]), sys.argv[2]
config = {"group.id": "charges", "auto.offset.reset": "earliest", "enable.auto.commit": False}
consumer = Consumer(config | {"bootstrap.servers": os.environ["KAFKA_BOOTSTRAP_SERVERS"]})
consumer.subscribe(["orders"])


def call(path):
    connection = http.client.HTTPConnection("127.0.0.1", port, timeout=30)
    connection.request("POST", path)
    if connection.getresponse().status != 200 and bug != "trusts the last request":
        raise OSError("the API has refused the request")


def charge(record):
    for _ in range(6):
        call("/prepare")
    path = f"/charge/{json.loads(record.value())['id']}"
    try:
        call(path)
    except OSError:
        if bug != "trusts the last request":
            call(path)
            return False
    return True


while True:
    if records := [each for each in consumer.consume(10, 0.3) if not each.error()]:
        for record in records:
            if not charge(record) and bug == "leaves its batch":
                break
        consumer.commit(asynchronous=False)
