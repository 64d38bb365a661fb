"""Tests that Kafka Connect has the same outcomes as on real Kafka."""

from __future__ import annotations

import pytest

from compat.apps.connect.suite import SCRIPTS
from compat.clients.scripted import Script, check
from compat.harness.targets import Target

pytestmark = pytest.mark.needs("java", "mvn")

STANDALONE, EXACTLY_ONCE = SCRIPTS
LIKE_MIRROR_MAKER = pytest.mark.only_in_all("test_mirror_maker.py kills a distributed worker with exactly-once sources")


@pytest.mark.parametrize(
    "script", [STANDALONE, pytest.param(EXACTLY_ONCE, marks=LIKE_MIRROR_MAKER)], ids=lambda script: script.name
)
def test_script(target: Target, script: Script) -> None:
    assert check(script, target) == 0, "see the lines MUST PASS above"
