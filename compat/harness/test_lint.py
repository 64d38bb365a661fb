"""Tests that `.ci/lint` reports an error in each language. It installs the linters, so CI does not run this test."""

import subprocess
import tempfile
from pathlib import Path

import pytest

from compat.harness.kafka_jars import ROOT

SOURCES = {
    "script": ('#!/bin/sh\necho "$1"\n', '"$1"', "$1", "SC2086"),
    "a.mjs": ("const a = 1;\nconsole.log(a);\n", "(a)", "(b)", "no-undef"),
    "a.go": ('package main\n\nimport "fmt"\n\nfunc main() { fmt.Printf("%d", 1) }\n', "%d", "%s", "wrong type"),
    "A.java": ("class A { boolean same(String a) { return a == null; } }\n", "null", '"a"', "StringLiteralEquality"),
}


@pytest.mark.soak("installs all linters")
@pytest.mark.needs("npm", "go", "java", "mvn")
@pytest.mark.parametrize("name", SOURCES)
def test_a_fault_is_found(name: str) -> None:
    source, right, wrong, finding = SOURCES[name]
    with tempfile.TemporaryDirectory(dir=ROOT) as folder:  # ESLint reads no file outside
        path = Path(folder, name)
        path.with_name("go.mod").write_text("module a\n")
        path.write_text(source)
        subprocess.run([ROOT / ".ci/lint", path], check=True)
        path.write_text(source.replace(right, wrong))
        done = subprocess.run([ROOT / ".ci/lint", path], capture_output=True, text=True, check=False)
    assert (done.returncode != 0, finding in done.stdout + done.stderr) == (True, True)
