"""Tests that old Java clients have the same outcomes as on real Kafka.

Clients before 2.1 work only partly or not at all.
"""

from __future__ import annotations

import pytest

from compat.clients.old_java.suite import SCRIPTS
from compat.clients.scripted import Script, check
from compat.harness.targets import Target

pytestmark = pytest.mark.needs("java", "mvn")


# 2.8.2 stands beside 4.3.1 in ../java too, and is left to `python -m compat.clients.scripted` here.
@pytest.mark.parametrize("script", [s for s in SCRIPTS if s.version != "2.8.2"], ids=lambda script: script.name)
def test_script(target: Target, script: Script) -> None:
    assert check(script, target) == 0, "see the lines MUST PASS above"
