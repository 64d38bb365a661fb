"""Defines the kit's Java suite: Kafka's own clients (the newest and 2.8.2) and its command line tools."""

from __future__ import annotations

from compat.clients.suites import pytest_suite
from klamm.kproto.release import KAFKA_VERSION

SUITES = [pytest_suite("java", f"{KAFKA_VERSION}, 2.8.2", needs=("java", "mvn"), tests="test_*.py")]
