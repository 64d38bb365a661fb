"""Defines the franz-go test suite: the tests that all client libraries run, plus tests of its admin client, kadm."""

from __future__ import annotations

import re
from pathlib import Path

from compat.clients.suites import pytest_suite

_MODULE = re.compile(r"^\s*github\.com/twmb/franz-go v(\S+)", re.M)
VERSION = _MODULE.findall((Path(__file__).resolve().parent / "go.mod").read_text())[0]
SUITES = [pytest_suite("franz_go", VERSION, needs=("go",), tests="test_*.py")]
