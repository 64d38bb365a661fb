"""Opens producers and consumers of Java, librdkafka and franz-go with like settings, and names their errors."""

from __future__ import annotations

import re
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from functools import partial
from typing import NamedTuple

from compat.clients import scenario
from compat.clients.confluent_kafka import client as librdkafka
from compat.clients.drive.program import DrivenClient
from compat.clients.franz_go import client as franz_go
from compat.clients.java import client as java

REQUEST_TIMEOUT_MS = 3000
"""How long a leader may wait for its followers. It is well below the 9 s after which a silent broker is fenced."""


class Writing(NamedTuple):
    """The settings of a producer. It is idempotent if they allow that."""

    acks: str
    retries: bool

    @property
    def is_idempotent(self) -> bool:
        return self.acks == "all" and self.retries


class Library(NamedTuple):
    name: str
    client: scenario.Client
    producer: Callable[[str, Writing], scenario.Producer]
    """Opens a producer for the given bootstrap servers."""


@contextmanager
def opened() -> Iterator[list[Library]]:
    """Start the programs of Java and franz-go, and return all three libraries."""
    with java.opened("newest") as jvm, franz_go.opened() as go:
        yield [
            Library("java", jvm, partial(_java_producer, jvm)),
            Library("librdkafka", librdkafka.Client(), _librdkafka_producer),
            Library("franz-go", go, partial(_franz_go_producer, go)),
        ]


def kind_of(error: Exception) -> str:
    """Return the error's class or code, without details such as addresses."""
    if isinstance(error, java.JavaError):
        return error.kind
    if code := re.search(r"\b_?[A-Z]+(_[A-Z]+)+\b", str(error)):
        return code[0]
    return str(error).rpartition(": ")[2]  # Go puts the cause last


def _settings(writing: Writing) -> dict[str, str]:
    """Return the producer settings that Java and librdkafka have in common."""
    settings = {
        "acks": writing.acks,
        "enable.idempotence": str(writing.is_idempotent).lower(),
        "request.timeout.ms": str(REQUEST_TIMEOUT_MS),
    }
    if not writing.retries:
        settings["retries"] = "0"
    return settings


def _java_producer(client: java.Client, bootstrap: str, writing: Writing) -> scenario.Producer:
    return java.Producer(client.driver, {"bootstrap.servers": bootstrap} | _settings(writing))


def _librdkafka_producer(bootstrap: str, writing: Writing) -> scenario.Producer:
    own = {"socket.timeout.ms": str(2 * REQUEST_TIMEOUT_MS), "log_level": "0"}
    return librdkafka.Producer(bootstrap, _settings(writing) | own)


def _franz_go_producer(client: DrivenClient, bootstrap: str, writing: Writing) -> scenario.Producer:
    return client.producer(
        bootstrap,
        compression="none",
        idempotent=writing.is_idempotent,
        leader_ack=writing.acks == "1",
        no_retries=not writing.retries,
        request_timeout_ms=REQUEST_TIMEOUT_MS,
    )
