"""Tests that the commands still print `transcript.txt` with Kafka. tests/cli/test_commands.py does the same
with klamm.
"""

from __future__ import annotations

import pytest

from compat.features.commands.transcript import SETTINGS, SETTLE_S, replay
from compat.harness.targets import KafkaTarget


@pytest.mark.soak("starts real Kafka")
@pytest.mark.needs("java", "mvn")
def test_the_commands_print_the_transcript_for_kafka() -> None:
    with KafkaTarget(SETTINGS) as kafka:
        for step, recorded, output in replay(kafka.bootstrap, SETTLE_S):
            assert output == recorded, step
