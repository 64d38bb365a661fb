"""Tests that `--short` keeps its cases, because a user's CI would otherwise silently check less."""

from pathlib import Path

from klamm.cli.main import main

PROMISED = Path(__file__).with_name("short_cases.txt").read_text().splitlines()
"""The cases that `--short` has run so far, including all of release 74bb4128. The list only grows."""


def test_a_short_run_loses_no_case(capsys):
    assert main(["compat", "run", "--list", "--short"]) == 0
    listed = capsys.readouterr().out.splitlines()
    assert len(PROMISED) >= 283
    assert [name for name in PROMISED if name not in listed] == []
    assert [name for name in listed if name.startswith(("random_requests.", "suite "))] == []
