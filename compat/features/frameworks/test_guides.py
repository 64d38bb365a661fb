"""Runs the tests of the framework guide straight from its page, each in the framework's own environment.

Each ```python block of the page is a file, and its first line is a comment with the file's name. The tests run in
their own network namespace, so a framework can reach no other host.
"""

from __future__ import annotations

import re
import shlex
import subprocess
from pathlib import Path

import pytest

from compat.features.frameworks.environment import environment, pins
from compat.features.programs.pages import PRELUDE, blocks, run_isolated
from compat.harness.kafka_jars import ROOT

pytestmark = pytest.mark.needs("unshare", "ip")

PAGE = ROOT / "docs/guides/python-frameworks.md"
APPLICATIONS = {"fastapi": "shop.py", "faststream": "billing.py", "quix-streams": "totals.py"}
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


def files() -> list[str]:
    return re.split(r"\n(?=# \w+\.py\n)", blocks(PAGE, "python"))


def source_of(framework: str) -> str:
    """Return a framework's application and its tests, each after the comment with its file name."""
    return "".join(file for file in files() if file.partition("\n")[0].endswith(APPLICATIONS[framework]))


def run_tests(framework: str, source: str, folder: Path, *options: str) -> None:
    """Write the files in `source` to `folder`, and run pytest there. Raises CalledProcessError if a test fails."""
    before, *parts = re.split(r"^# (\w+\.py)\n", source, flags=re.MULTILINE)
    assert before == "", "the first block does not name its file"
    for name, content in zip(parts[::2], parts[1::2], strict=True):
        (folder / name).write_text(content, "utf-8")
    variables = f'PATH={shlex.quote(str(environment(framework) / "bin"))}:"$PATH" PYTHONPATH={shlex.quote(str(ROOT))}'
    run_isolated(f"{PRELUDE}{variables} python -m pytest -p klamm.testing.plugin {shlex.join(options)}", folder)


@pytest.mark.parametrize("framework", APPLICATIONS)
def test_the_tests_pass(framework: str, tmp_path: Path, capfd: pytest.CaptureFixture[str]) -> None:
    source = source_of(framework)
    run_tests(framework, source, tmp_path)
    assert f" {source.count('def test_')} passed" in capfd.readouterr().out


def test_every_file_of_the_page_is_run() -> None:
    assert "".join(map(source_of, APPLICATIONS)) == "".join(files())


@pytest.mark.parametrize("framework", APPLICATIONS)
def test_the_page_names_the_pinned_version(framework: str) -> None:
    assert pins(framework)[0].partition("==")[2] in PAGE.read_text("utf-8")


@pytest.mark.soak("repeats the guides' tests with each bug")
@pytest.mark.parametrize(("framework", "test", "code", "symptom"), BUGS)
def test_a_test_fails_with_its_bug(
    framework: str, test: str, code: str, symptom: str, tmp_path: Path, capfd: pytest.CaptureFixture[str]
) -> None:
    source, count = re.subn(code, "", source_of(framework))
    assert count == 1
    with pytest.raises(subprocess.CalledProcessError):
        run_tests(framework, source, tmp_path, "-k", test, "--tb=short", "--show-capture=no")
    assert symptom in capfd.readouterr().out
