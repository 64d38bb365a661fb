"""Tests that each step of a Kafka Streams word count has the same outcome as on real Kafka.

This runs two of the three variants. Run `streams_exactly_once_v2` with `python -m compat.scripted`.
"""

from __future__ import annotations

import pytest

from compat.apps.streams.suite import SCRIPTS
from compat.clients.scripted import Script, check
from compat.harness.targets import Target

pytestmark = pytest.mark.needs("java", "mvn")


@pytest.mark.parametrize("script", [SCRIPTS[0], SCRIPTS[-1]], ids=lambda script: script.name)
def test_script(target: Target, script: Script) -> None:
    assert check(script, target) == 0, "see the lines MUST PASS above"
