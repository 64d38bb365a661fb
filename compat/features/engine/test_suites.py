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
    found = outcomes(engine, tmp_path, "test_recipes.py")
    only_klamm = {
        "test_retention": "advance",
        "test_transaction_timeout": "advance",
        "test_isolated_leader": "the action isolate of node",
        "test_frozen_broker": "the action pause of node",
    }
    skipped = only_klamm if engine == "kafka" else {}
    assert len(found) == 10
    assert not_passed(found).keys() == skipped.keys()
    for name, feature in skipped.items():
        assert found[name].startswith(f"skipped: {feature} is not offered with Kafka: ")


@pytest.mark.parametrize("engine", ["klamm", "kafka"])
def test_the_integration_tests_of_kafka_python(engine, tmp_path):
    source = sdist()
    arguments = ["-p", "compat.features.engine.kafka_python_cluster", "--rootdir", source, source / "test/integration"]
    variables = {"KAFKA_VERSION": KAFKA_VERSION, "PYTHONPATH": f"{source}{os.pathsep}{ROOT}"}
    found = outcomes(engine, tmp_path, *arguments, **variables)
    print(*not_passed(found).items(), sep="\n")
    assert len(found) > 60
    assert {name for name, outcome in not_passed(found).items() if not outcome.startswith("skipped")} == set()
