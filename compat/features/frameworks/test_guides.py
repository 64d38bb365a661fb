"""Tests that the examples of the framework guide pass, and fail without the lines that handle their failures."""

from __future__ import annotations

import re
import subprocess
from pathlib import Path

import pytest

from compat.features.frameworks.environment import pins
from compat.features.frameworks.guide import APPLICATIONS, PAGE, files, run_tests, source_of
from compat.harness.kafka_jars import ROOT

pytestmark = pytest.mark.needs("unshare", "ip")

TEXT = (ROOT / PAGE).read_text("utf-8")
BUGS = [
    # The framework, a part of a test's name, a pattern for the code that the bug removes, and the symptom.
    ("faststream", "bad_and_aborted", 'isolation_level="read_committed",', "['eve', 'alice']"),
    ("faststream", "bad_and_aborted", r", middlewares=\[errors\]", "has a lag of 2"),
    ("faststream", "rejected_invoice", "ack_policy=AckPolicy.NACK_ON_ERROR,", "assert 0 == 1"),
    ("faststream", "each_commit", "ack_policy=AckPolicy.NACK_ON_ERROR,", "] == [1, 2]"),
    ("faststream", "each_commit", " enable_idempotence=True,", "assert 1 == -1"),
    ("quix-streams", "tombstones", r"sdf = sdf\.filter.*", "'NoneType' object"),
    ("quix-streams", "a_kill", 'processing_guarantee="exactly-once",', "[2, 5, 5]"),
    ("fastapi", "bad_and_aborted", 'isolation_level="read_committed",', "{'paid': True} == {'paid': False}"),
    ("fastapi", "failed_commit", r"(?<=suppress\()CommitFailedError", "has a lag of 1"),
    ("fastapi", "lost_response", ", enable_idempotence=True", "assert 2 == 1"),
]


@pytest.mark.parametrize("framework", APPLICATIONS)
def test_the_tests_pass(framework: str, tmp_path: Path, capfd: pytest.CaptureFixture[str]) -> None:
    source = source_of(framework, TEXT)
    try:
        run_tests(framework, source, tmp_path)
    except subprocess.CalledProcessError:  # CI's summary shows only the first line of a failure
        output = "".join(capfd.readouterr())
        causes = re.findall(r"^(?:E   |FAILED |ERROR ) *(.*)", output, re.MULTILINE)
        pytest.fail(f"{' | '.join(causes)}\n{output}")
    assert f" {source.count('def test_')} passed" in capfd.readouterr().out


def test_every_file_of_the_page_is_run() -> None:
    assert "".join(source_of(framework, TEXT) for framework in APPLICATIONS) == "".join(files(TEXT))


@pytest.mark.parametrize("framework", APPLICATIONS)
def test_the_page_names_the_pinned_version(framework: str) -> None:
    assert pins(framework)[0].partition("==")[2] in TEXT


@pytest.mark.soak("repeats the guides' tests with each bug")
@pytest.mark.parametrize(("framework", "test", "code", "symptom"), BUGS)
def test_a_test_fails_with_its_bug(
    framework: str, test: str, code: str, symptom: str, tmp_path: Path, capfd: pytest.CaptureFixture[str]
) -> None:
    source, count = re.subn(code, "", source_of(framework, TEXT))
    assert count == 1
    with pytest.raises(subprocess.CalledProcessError):
        run_tests(framework, source, tmp_path, "-k", test, "--tb=short", "--show-capture=no")
    assert symptom in capfd.readouterr().out
