"""Tests that MirrorMaker has the same outcomes as with real Kafka as its target."""

from __future__ import annotations

import pytest

from compat.apps.mirror_maker.suite import SCRIPTS
from compat.clients.scripted import Script, check
from compat.harness.targets import Target

pytestmark = pytest.mark.needs("java", "mvn")


@pytest.mark.parametrize("script", SCRIPTS, ids=lambda script: script.name)
def test_script(target: Target, script: Script) -> None:
    assert check(script, target) == 0, "see the lines MUST PASS above"
