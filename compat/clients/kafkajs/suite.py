"""Defines the kafkajs test suites: the tests that all client libraries run, and a script of kafkajs calls."""

from __future__ import annotations

import json
from pathlib import Path

from compat.clients.drive.build import node_package
from compat.clients.scripted import Outcomes, Script, steps_of
from compat.clients.suites import pytest_suite
from compat.harness import kafka_jars

HERE = Path(__file__).resolve().parent
VERSION = json.loads((HERE / "package.json").read_text())["dependencies"]["kafkajs"]


def _run(bootstrap: str, name: str) -> Outcomes:
    package = node_package(HERE)
    return steps_of([kafka_jars.program("node"), "steps.js", bootstrap, name], directory=package)


SCRIPTS = [Script("kafkajs_steps", VERSION, HERE, _run, ("node", "npm"), is_confined=True)]
SUITES = [
    pytest_suite("kafkajs", VERSION, needs=("node", "npm")),
    *(script.suite() for script in SCRIPTS),
]
