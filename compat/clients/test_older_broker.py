"""Tests that every client library works with the API versions of earlier Kafka releases (`klamm.api.versions`)."""

from __future__ import annotations

import pytest

from compat.clients import scenario
from compat.clients.test_clients import client, library  # noqa: F401
from compat.harness.targets import KlammTarget

pytestmark = pytest.mark.soak("repeats the client suite for each older release")


@pytest.mark.parametrize("versions", ["2.1", "2.8", "3.9,Fetch=11"])
def test_records_and_a_group(client: scenario.Client, versions: str) -> None:  # noqa: F811
    with KlammTarget({"klamm.api.versions": versions}) as target:
        scenario.round_trip(client, target, compression="gzip", idempotent=True)
        scenario.group_of_two(client, target, protocol="eager")
