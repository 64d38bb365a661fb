"""Fixtures that provide Kafka's Java clients and command line tools."""

from __future__ import annotations

from collections.abc import Iterator

import pytest

from compat.clients.java.client import JARS, Client, opened
from compat.clients.java.tools import Cli, Tools
from compat.harness.targets import Target


@pytest.fixture(scope="module", params=JARS)
def client(request: pytest.FixtureRequest) -> Iterator[Client]:
    """Kafka's Java client library. A test that uses this fixture runs once for each tested version of the library."""
    with opened(request.param) as running:
        yield running


@pytest.fixture(scope="module")
def cli(tools: Tools, target: Target) -> Cli:
    """The command line tools, pointed at the broker under test."""
    return Cli(tools, target.bootstrap)
