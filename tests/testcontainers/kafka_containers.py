"""Starts Kafka containers through Docker's API, and uses them with real clients."""

import json
import urllib.request

from confluent_kafka import Producer
from docker import errors

from compat.harness.waiting import wait_until
from tests.testcontainers.conftest import copy, port_of

SCRIPT = "/tmp/start.sh"
WAITS_FOR_SCRIPT = ["sh", "-c", f"while [ ! -f {SCRIPT} ]; do sleep 0.1; done; {SCRIPT}"]
TOOL = "--bootstrap-server localhost:9093"


def wait_for_log(container, text="Kafka Server started", count=1):
    wait_until(lambda: container.logs().count(text.encode()) >= count, f"{text} in the log", timeout_s=60)


def kafka(endpoint, protocol="PLAINTEXT", variables=None, before="", **options):
    """Start a broker as the modules do: its script is copied in once its port is known."""
    environment = {
        "KAFKA_LISTENERS": "OUTSIDE://0.0.0.0:9092,BROKER://0.0.0.0:9093",
        "KAFKA_LISTENER_SECURITY_PROTOCOL_MAP": f"OUTSIDE:{protocol},BROKER:PLAINTEXT",
        "KAFKA_INTER_BROKER_LISTENER_NAME": "BROKER",
        "KAFKA_OFFSETS_TOPIC_NUM_PARTITIONS": "1",
        **(variables or {}),
    }
    container = endpoint.run(command=WAITS_FOR_SCRIPT, environment=environment, ports={9092: None}, **options)
    listeners = f"OUTSIDE://localhost:{port_of(container)},BROKER://$(hostname -i):9093"
    copy(container, SCRIPT, f"{before}\nexport KAFKA_ADVERTISED_LISTENERS={listeners}\n/etc/confluent/docker/run\n")
    wait_for_log(container)
    return container


def why_it_fails(start):
    """Return the error of a request. On a slow machine it succeeds, and the container exits with the error later."""
    try:
        container = start()
    except errors.APIError as error:
        return str(error)
    assert container.wait(timeout=60)["StatusCode"] == 1
    return container.logs().decode()


def settings_for(container, **more):
    return {"bootstrap.servers": f"localhost:{port_of(container)}", "log_level": 0} | {
        name.replace("_", "."): value for name, value in more.items()
    }


def deliver(settings, value=b"tea", timeout_ms=30_000, **record):
    """Return the record's offset, or the name of the error."""
    results = []
    producer = Producer(settings | {"message.timeout.ms": timeout_ms})
    producer.produce(
        "orders", value, on_delivery=lambda error, m: results.append(error.name() if error else m.offset()), **record
    )
    producer.flush()
    return results[0]


def values(container, count):
    tool = f"kafka-console-consumer {TOOL} --topic orders --from-beginning --max-messages {count}"
    return container.exec_run(tool, demux=True).output[0].split()


def http(port, path, body=None, method=None, context=None):
    url = f"{'https' if context else 'http'}://localhost:{port}{path}"
    request = urllib.request.Request(url, body and json.dumps(body).encode(), {"Content-Type": "application/json"})
    request.method = method or request.get_method()
    opener = urllib.request.build_opener(urllib.request.ProxyHandler({}), urllib.request.HTTPSHandler(context=context))
    with opener.open(request, timeout=30) as response:
        return json.load(response)
