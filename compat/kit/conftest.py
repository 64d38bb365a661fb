"""Fixtures that start two real Kafka brokers, so that the kit's own tests can compare Kafka with itself."""

from __future__ import annotations

from collections.abc import Iterator

import pytest

from compat.harness.providers import OwnedTarget, make
from compat.kit.pairs import SETTINGS


def _running(name: str) -> Iterator[OwnedTarget]:
    target = make(name, SETTINGS)
    try:
        with target:
            yield target
    finally:
        target.remove()


@pytest.fixture(scope="session")
def kafka() -> Iterator[OwnedTarget]:
    yield from _running("kafka")


@pytest.fixture(scope="session")
def other_kafka() -> Iterator[OwnedTarget]:
    yield from _running("kafka")
