"""Tests that each step of the kafkajs script has the same outcome as on real Kafka."""

from __future__ import annotations

import pytest

from compat.clients.kafkajs.suite import SCRIPTS
from compat.clients.scripted import Script, check
from compat.harness.targets import Target

pytestmark = pytest.mark.needs("node", "npm")


@pytest.mark.parametrize("script", SCRIPTS, ids=lambda script: script.name)
def test_script(target: Target, script: Script) -> None:
    assert check(script, target) == 0, "see the lines MUST PASS above"
