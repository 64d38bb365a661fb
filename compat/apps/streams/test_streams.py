"""Tests that each step of a Kafka Streams word count has the same outcome as on real Kafka.

This covers the scripts `streams_at_least_once` and `streams_protocol`. To run the third one, use
`python -m compat.clients.scripted streams_exactly_once_v2`.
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
