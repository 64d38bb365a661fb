"""Tests that `.ci/lint` reports an error in each language. It installs the linters, so CI does not run this test."""

import subprocess
import tempfile
from pathlib import Path

import pytest

from compat.harness.kafka_jars import ROOT

WORKFLOW = "on: push\njobs:\n  a:\n    runs-on: ubuntu-latest\n    steps:\n      - run: date\n"
CRATE = 'name = "a"\nversion = "0.0.0"\n'
SOURCES = {
    "script": ('#!/bin/sh\necho "$1"\n', '"$1"', "$1", "SC2086"),
    "a.mjs": ("const a = 1;\nconsole.log(a);\n", "(a)", "(b)", "no-undef"),
    "a.d.ts": ("export const a: number;\n", "number", "String", "no-wrapper-object-types"),
    "a.mts": ("export const a: number = 1;\n", "const", "var", "no-var"),
    "format.rs": ("fn main() {}\n", " {}", "{}", "Diff in"),
    "src/main.rs": ("fn main() {\n    assert!(std::env::args().count() > 1);\n}\n", "> 1", "* 1 > 1", "identity_op"),
    ".github/workflows/a.yml": (WORKFLOW, "push", "shove", "unknown Webhook event"),
    "a.go": ('package main\n\nimport "fmt"\n\nfunc main() { fmt.Printf("%d", 1) }\n', "%d", "%s", "wrong type"),
    "A.java": ("class A { boolean same(String a) { return a == null; } }\n", "null", '"a"', "StringLiteralEquality"),
}


@pytest.mark.soak("installs all linters")
@pytest.mark.needs("npm", "go", "java", "mvn", "cargo")
@pytest.mark.parametrize("name", SOURCES)
def test_a_fault_is_found(name: str) -> None:
    source, right, wrong, finding = SOURCES[name]
    options = ["--clippy"] if name == "src/main.rs" else []
    with tempfile.TemporaryDirectory(dir=ROOT) as folder:  # ESLint reads no file outside
        path = Path(folder, name)
        path.parent.mkdir(parents=True, exist_ok=True)
        Path(folder, "Cargo.toml").write_text(f'[package]\n{CRATE}edition = "2021"\n')
        Path(folder, "Cargo.lock").write_text(f"version = 3\n[[package]]\n{CRATE}")
        path.with_name("go.mod").write_text("module a\n")
        path.write_text(source)
        subprocess.run([ROOT / ".ci/lint", *options, path], check=True)
        path.write_text(source.replace(right, wrong))
        done = subprocess.run([ROOT / ".ci/lint", *options, path], capture_output=True, text=True, check=False)
    assert (done.returncode != 0, finding in done.stdout + done.stderr) == (True, True)
