"""Takes screenshots of all pages on three busy brokers: `python -m compat.features.console.pictures FOLDER`.

`guide-light.png` is the picture for docs/guides/console.png.
"""

import json
import sys
import threading
from contextlib import closing
from pathlib import Path

from confluent_kafka import Consumer

from compat.features.console.driving import drive, order, traffic
from compat.features.console.witness import Witness
from klamm.server.config.authorizer_settings import STANDARD_AUTHORIZER
from klamm.testing import Cluster

CONFIG = {"authorizer.class.name": STANDARD_AUTHORIZER, "super.users": "User:ANONYMOUS"}
FIELDS = [{"name": "id", "type": "long"}, {"name": "cents", "type": "int", "default": 0}]


def consume_slowly(bootstrap: str, stopped: threading.Event) -> None:
    config = {"group.id": "billing", "client.id": "billing", "auto.offset.reset": "earliest"}
    with closing(Consumer(config | {"bootstrap.servers": bootstrap, "group.protocol": "consumer"})) as consumer:
        consumer.subscribe(["orders"])
        while not stopped.wait(0.1):
            consumer.poll(0.1)


def main(folder: Path | str) -> None:
    topics = {"orders": 3, "invoices": 1, "orders-dlq": 1}
    with Cluster(brokers=3, topics=topics, console=True, registry=True, config=CONFIG, process=True) as cluster:
        for count in 1, 2:
            schema = {"type": "record", "name": "Invoice", "fields": FIELDS[:count]}
            Witness(cluster).register("invoices-value", json.dumps(schema))
        cluster.produce("orders", values=[order(number) for number in range(2000)])
        stopped = threading.Event()
        consumers = [
            threading.Thread(target=consume_slowly, args=[cluster.bootstrap_servers, stopped]) for _ in range(2)
        ]
        for consumer in consumers:
            consumer.start()
        try:
            with traffic(cluster.bootstrap_servers, "orders", 8):
                drive("pictures.js", cluster.nodes[1].urls["console"], folder)
        finally:
            stopped.set()
            for consumer in consumers:
                consumer.join()


if __name__ == "__main__":
    main(Path(sys.argv[1]).resolve())
