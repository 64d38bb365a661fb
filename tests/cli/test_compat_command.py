"""`klamm compat`: runs from a checkout, reports a missing kit, and is never loaded by the server."""

from __future__ import annotations

import json
import subprocess
import sys
from pathlib import Path
from types import SimpleNamespace

import pytest

from compat.kit import command, pairs
from klamm.cli import compat as compat_command
from klamm.cli import main


def test_the_cases_are_listed(capsys: pytest.CaptureFixture[str]) -> None:
    assert main.main(["compat", "run", "--list", "--only", "api_versions.*", "--no-suites"]) == 0
    assert "api_versions.advertised\n" in capsys.readouterr().out


def test_an_unknown_case(capsys: pytest.CaptureFixture[str]) -> None:
    assert main.main(["compat", "run", "--only", "no-such-case"]) == 2
    assert "--list" in capsys.readouterr().err


def test_without_the_kit_the_error_shows_the_paths(
    monkeypatch: pytest.MonkeyPatch, tmp_path: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    monkeypatch.setattr(compat_command, "_PLACES", (tmp_path,))
    with pytest.raises(SystemExit) as ended:
        main.main(["compat", "run", "--target", "klamm"])
    assert ended.value.code == 2
    assert str(tmp_path / "compat") in capsys.readouterr().err


def test_a_server_does_not_load_it() -> None:
    loaded = "any(module.split('.')[0] == 'compat' for module in sys.modules)"
    code = f"import sys, klamm.cli.start, klamm.server.node; sys.exit({loaded})"
    assert subprocess.run([sys.executable, "-c", code], check=False).returncode == 0


def test_a_slow_start_leaves_the_short_run_its_time(monkeypatch, tmp_path):
    now_s, start = [0.0], pairs.running

    def slowly(*arguments, **named):
        now_s[0] += 10 * command.SHORT_S
        return start(*arguments, **named)

    monkeypatch.setattr(command, "time", SimpleNamespace(monotonic=lambda: now_s[0]))
    monkeypatch.setattr(pairs, "running", slowly)
    run = ["compat", "run", "--short", "--against", "klamm", "--only", "api_versions.advertised", "--no-suites"]
    assert main.main([*run, "--json", str(tmp_path / "card.json")]) == 0
    assert json.loads((tmp_path / "card.json").read_text())["cases"] == 1


def test_a_run_that_compares_nothing_fails(monkeypatch, capsys):
    monkeypatch.setattr(command, "SHORT_S", -1.0)
    run = ["compat", "run", "--short", "--against", "klamm", "--only", "api_versions.advertised", "--no-suites"]
    assert main.main(run) == 2
    assert "nothing was compared" in capsys.readouterr().err
