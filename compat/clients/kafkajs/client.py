"""Implements `compat.clients.scenario.Client` with kafkajs."""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

from compat.clients.drive.build import node_package, node_package_path
from compat.clients.drive.program import DrivenClient, Program


class KafkaJs(DrivenClient):
    null_headers = False  # kafkajs computes a header's length as if its value were a string


def is_built() -> bool:
    return node_package_path(Path(__file__).resolve().parent).exists()


@contextmanager
def opened() -> Iterator[KafkaJs]:
    with Program(["node", "main.js"], node_package(Path(__file__).resolve().parent)) as program:
        yield KafkaJs(program)
