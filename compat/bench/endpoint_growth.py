"""Compares the resources of `klamm testcontainers --socket` after ten containers and after many.

    python -m compat.bench.endpoint_growth [--containers 500]

Each container gets its own network, a topic with 50 partitions, a record in each, and an `exec`. It is then removed.
"""

from __future__ import annotations

import argparse
import socket
import time
from typing import Final

import docker
import psutil
from confluent_kafka import Producer

from compat.harness.docker_endpoint import LastingEndpoint, lasting_endpoint

_PARTITIONS: Final = 50
_FIRST: Final = 10
_SETTLE_S: Final = 2


def _use_a_container(client: docker.DockerClient, number: int) -> None:
    with socket.create_server(("127.0.0.1", 0)) as free:
        port = free.getsockname()[1]
    network = client.networks.create(f"run-{number}")
    variables = {
        "KAFKA_LISTENERS": "PLAINTEXT://:9092",
        "KAFKA_ADVERTISED_LISTENERS": f"PLAINTEXT://127.0.0.1:{port}",
        "KAFKA_CREATE_TOPICS": f"orders:{_PARTITIONS}:1",
    }
    container = client.containers.run(
        "apache/kafka", detach=True, environment=variables, ports={"9092": port}, network=network.name
    )
    errors: list[object] = []
    producer = Producer({"bootstrap.servers": f"127.0.0.1:{port}", "log_level": 0, "message.timeout.ms": 60_000})
    for partition in range(_PARTITIONS):
        producer.produce("orders", b"tea", partition=partition, on_delivery=lambda error, _: errors.append(error))
    producer.flush()
    if any(errors) or container.exec_run("true").exit_code:
        raise SystemExit(f"container {number} does not work: {errors[0]}")
    container.remove(force=True)
    network.remove()


def _resources(endpoint: LastingEndpoint) -> str:
    time.sleep(_SETTLE_S)
    process = psutil.Process(endpoint.process.pid)
    disk_bytes = sum(each.lstat().st_size for each in (endpoint.home / ".local").rglob("*"))
    memory_mb = process.memory_info().rss / 1e6
    return f"{process.num_threads()} threads, {process.num_fds()} descriptors, {disk_bytes} bytes, {memory_mb:.1f} MB"


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--containers", type=int, default=500)
    count = parser.parse_args().containers
    with lasting_endpoint() as endpoint:
        client = docker.DockerClient(endpoint.address)
        for number in range(1, count + 1):
            _use_a_container(client, number)
            if number in (_FIRST, count):
                print(f"after {number} containers: {_resources(endpoint)}", flush=True)


if __name__ == "__main__":
    main()
