"""The settings with which nodes authenticate to each other by a shared secret."""

from __future__ import annotations

import pytest

from klamm.server.config.authorizer_settings import CLASS_NAME, STANDARD_AUTHORIZER
from klamm.server.config.listeners import PROTOCOL_MAP
from klamm.server.security.node_secret import for_quorum


@pytest.mark.parametrize(
    ("protocols", "expected"),
    [
        ("controller: SSL", None),
        ("CONTROLLER:PLAINTEXT,A:SSL", "A:SSL,CONTROLLER:SASL_PLAINTEXT"),
        ("CONTROLLER:PLAINTEXT,OLD_CONTROLLER:SSL", "OLD_CONTROLLER:SSL,CONTROLLER:SASL_PLAINTEXT"),
    ],
)
def test_only_an_unsecured_controller_listener_gets_the_secret(protocols: str, expected: str | None) -> None:
    overrides = for_quorum("s" * 16, {CLASS_NAME: STANDARD_AUTHORIZER, PROTOCOL_MAP: protocols})
    assert overrides.get(PROTOCOL_MAP) == expected
