"""Runs whole test suites unchanged on both engines. `-s` prints the passed and skipped tests and the times."""

import os
import subprocess
import sys
import xml.etree.ElementTree as ET

import pytest

from compat.clients.kafka_python.integration import sdist
from compat.features.programs.pages import blocks
from compat.harness.kafka_jars import ROOT
from klamm.kproto.release import KAFKA_VERSION

pytestmark = [pytest.mark.soak("starts real Kafka"), pytest.mark.needs("java", "mvn"), pytest.mark.timeout(1500)]


def outcomes(engine, folder, *arguments, **variables):
    """Test -> "passed", or "skipped: " or "failure: " with the reason."""
    results = folder / f"{engine}.xml"
    command = [sys.executable, "-m", "pytest", "-q", "-p", "no:cacheprovider", "-c", os.devnull, "--timeout", "120"]
    command += ["--klamm-engine", engine, "--junit-xml", results, *arguments]
    done = subprocess.run(command, cwd=folder, env=os.environ | variables, capture_output=True, text=True, check=False)
    print(f"{engine}: {done.stdout.splitlines()[-1]}")
    return {
        case.get("name"): next((f"{each.tag}: {each.get('message')}" for each in case), "passed")
        for case in ET.parse(results).iter("testcase")
    }


def not_passed(found):
    return {name: outcome for name, outcome in found.items() if outcome != "passed"}


@pytest.mark.parametrize("engine", ["klamm", "kafka"])
def test_the_recipes(engine, tmp_path):
    (tmp_path / "test_recipes.py").write_text(blocks(ROOT / "docs/guides/recipes.md", "python"))
    found, reason = outcomes(engine, tmp_path, "test_recipes.py"), "advance is not offered with Kafka"
    skipped = {"test_retention", "test_transaction_timeout"} if engine == "kafka" else set()
    assert len(found) == 7
    assert not_passed(found) == dict.fromkeys(skipped, f"skipped: {reason}: its clock is the real one")


@pytest.mark.parametrize("engine", ["klamm", "kafka"])
def test_the_integration_tests_of_kafka_python(engine, tmp_path):
    source = sdist()
    arguments = ["-p", "compat.features.engine.kafka_python_cluster", "--rootdir", source, source / "test/integration"]
    variables = {"KAFKA_VERSION": KAFKA_VERSION, "PYTHONPATH": f"{source}{os.pathsep}{ROOT}"}
    found = outcomes(engine, tmp_path, *arguments, **variables)
    print(*not_passed(found).items(), sep="\n")
    assert len(found) > 60
    assert {name for name, outcome in not_passed(found).items() if not outcome.startswith("skipped")} == set()
