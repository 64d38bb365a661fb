"""Defines the aiokafka test suites: the tests that all client libraries run, and the aiokafka script in `steps.py`."""

from __future__ import annotations

from functools import partial
from pathlib import Path

from compat.clients.scripted import Script, module_steps
from compat.clients.suites import pytest_suite, version_of

HERE = Path(__file__).resolve().parent
PACKAGE = "aiokafka"
VERSION = version_of(PACKAGE)
SCRIPTS = [
    Script(
        "aiokafka_steps",
        VERSION,
        HERE,
        partial(module_steps, "compat.clients.aiokafka.steps"),
        packages=(PACKAGE,),
        is_confined=True,
    )
]
SUITES = [
    pytest_suite("aiokafka", VERSION, packages=(PACKAGE,)),
    *(script.suite() for script in SCRIPTS),
]
