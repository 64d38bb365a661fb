"""`klamm compat`: runs from a checkout, reports a missing kit, and is never loaded by the server."""

from __future__ import annotations

import fnmatch
import subprocess
import sys
from pathlib import Path

import pytest

from compat.kit import command
from klamm.cli import compat as compat_command
from klamm.cli import main
from klamm.testing import Cluster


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


def test_a_quick_run_is_a_part_of_a_short_one(capsys):
    def listed(option):
        assert main.main(["compat", "run", "--list", option]) == 0
        return set(capsys.readouterr().out.splitlines())

    quick = listed("--quick")
    assert [pattern for pattern in command.QUICK if not fnmatch.filter(quick, pattern)] == []
    assert quick < listed("--short")


def test_a_run_is_either_short_or_quick(capsys):
    with pytest.raises(SystemExit) as ended:
        main.main(["compat", "run", "--list", "--short", "--quick"])
    assert (ended.value.code, "not allowed with" in capsys.readouterr().err) == (2, True)


def test_a_run_that_compares_nothing_fails(capsys):
    with Cluster() as cluster:  # a running server has no controller listener for the kit
        run = ["compat", "run", "--bootstrap", cluster.bootstrap_servers, "--against", "recorded", "--no-suites"]
        assert main.main([*run, "--only", "quorum.votes"]) == 2
    assert "nothing was compared" in capsys.readouterr().err
