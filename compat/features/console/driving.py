"""Runs a browser program against a cluster, with traffic and an independent client beside it."""

import json
import subprocess
import threading
from collections.abc import Iterator
from contextlib import contextmanager
from itertools import count
from pathlib import Path
from typing import Any

from confluent_kafka import Producer

from compat.clients.drive.build import node_package
from compat.harness.kafka_jars import program

HERE = Path(__file__).resolve().parent


def drive(
    script: str, url: str, folder: Path | str, witness: object = None, *arguments: object
) -> list[dict[str, Any]]:
    """Run a program of this folder, answer its calls of `witness`, and return its results. See browser.js."""
    command = [program("node"), script, url, program("chromium"), str(folder), *map(str, arguments)]
    results, pipe = [], subprocess.PIPE
    with subprocess.Popen(command, cwd=node_package(HERE), stdin=pipe, stdout=pipe, text=True) as browser:
        for line in map(json.loads, browser.stdout or ()):
            if "call" not in line:
                print(line, flush=True)
                results.append(line)
                continue
            try:
                answer = {"value": getattr(witness, line["call"])(*line["args"])}
            except Exception as error:
                answer = {"error": repr(error)}
            print(json.dumps(answer), file=browser.stdin, flush=True)
    assert browser.returncode == 0
    return results


def order(number: int) -> dict[str, object]:
    return {"id": number, "customer": f"customer-{number % 97}", "total": number * 7 % 200, "note": "no sugar " * 12}


@contextmanager
def traffic(bootstrap: str, topic: str, per_second: float) -> Iterator[None]:
    producer, stopped = Producer({"bootstrap.servers": bootstrap, "client.id": "shop"}), threading.Event()

    def produce() -> None:
        for number in count():
            producer.produce(topic, json.dumps(order(number)), f"customer-{number % 97}")
            producer.poll(0)
            if stopped.wait(1 / per_second):
                return

    thread = threading.Thread(target=produce)
    thread.start()
    try:
        yield
    finally:
        stopped.set()
        thread.join()
        producer.flush(10)
