"""Tests that every client library can produce, consume, share a group, and continue after a broker restart."""

from __future__ import annotations

from collections.abc import Iterator

import pytest

from compat.clients import scenario
from compat.clients.client_libraries import LIBRARIES, Library

pytestmark = pytest.mark.confined
# `klamm compat` runs this file from the wheel, which lacks tests/sampling.py.
ALSO_IDEMPOTENT = pytest.mark.only_in_all("the plain cases use each codec, and the other tests idempotent producers")
ALSO_STOPPED = pytest.mark.only_in_all("the other case kills the broker, and test_cluster_restart.py stops brokers")


@pytest.fixture(
    scope="module",
    params=[pytest.param(library, id=library.name, marks=pytest.mark.needs(*library.needs)) for library in LIBRARIES],
)
def library(request: pytest.FixtureRequest) -> Library:
    param: Library = request.param
    return param


@pytest.fixture(scope="module")
def client(library: Library) -> Iterator[scenario.Client]:
    with library.opened() as running:
        yield running


@pytest.mark.parametrize("idempotent", [False, pytest.param(True, marks=ALSO_IDEMPOTENT)], ids=["plain", "idempotent"])
@pytest.mark.parametrize("compression", scenario.COMPRESSIONS)
def test_round_trip(target: scenario.Broker, client: scenario.Client, compression: str, idempotent: bool) -> None:
    scenario.round_trip(client, target, compression=compression, idempotent=idempotent)


@pytest.mark.parametrize("protocol", ["eager", "cooperative", "consumer"])
def test_group_of_two(target: scenario.Broker, library: Library, client: scenario.Client, protocol: str) -> None:
    if protocol not in library.protocols:
        pytest.skip(
            f"not applicable: {library.name} does not support the protocol {protocol}, or has its own tests for it"
        )
    scenario.group_of_two(client, target, protocol=protocol)


@pytest.mark.parametrize("kill", [pytest.param(False, marks=ALSO_STOPPED), True], ids=["stop", "kill"])
def test_restart_in_the_middle(fresh_target: scenario.Broker, client: scenario.Client, kill: bool) -> None:
    scenario.restart_in_the_middle(client, fresh_target, kill=kill)
