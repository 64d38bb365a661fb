"""Defines the Kafka Connect suites: a standalone worker, and distributed workers with exactly-once sources."""

from __future__ import annotations

from pathlib import Path

from compat.apps.connect import exactly_once, standalone
from compat.apps.connect.worker import VERSION
from compat.clients.scripted import Script

HERE = Path(__file__).resolve().parent

SCRIPTS = [
    Script("connect_standalone", VERSION, HERE, standalone.run, ("java", "mvn")),
    Script("connect_exactly_once", VERSION, HERE, exactly_once.run, ("java", "mvn")),
]
SUITES = [script.suite() for script in SCRIPTS]
