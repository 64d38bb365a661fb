"""Tests how `make` sets up its environment. The installer is replaced, so that nothing is downloaded."""

import os
import shutil
import subprocess
import sys
from pathlib import Path
from unittest import mock

import pytest
from packaging.requirements import Requirement
from packaging.utils import canonicalize_name

from tools import environment
from tools.release import pins

pytestmark = pytest.mark.posix("it needs make")

ROOT = Path(__file__).parents[1]
LOCK = "tools/release/pinned/development.txt"


@pytest.fixture
def checkout(tmp_path):
    """A checkout whose Python lacks ensurepip, like Debian's without python3-venv."""
    folder = tmp_path / "a checkout"
    (folder / LOCK).parent.mkdir(parents=True)
    for name in ("Makefile", "pyproject.toml", "hatch_build.py", LOCK):
        shutil.copy(ROOT / name, folder / name)
    (folder / "ensurepip.py").write_text("raise ImportError")
    (folder / "tools/environment.py").write_text("print('the installer runs')")
    (folder / "klamm").mkdir()
    (folder / "klamm/native.py").write_text("IS_ON = True")
    return folder


def make(checkout, *options, target=".venv/.installed", python=sys.executable, **variables):
    variables["PATH"] = os.environ["PATH"]
    command = ["make", target, f"PYTHON='{python}'", *options]
    return subprocess.run(command, cwd=checkout, env=variables, capture_output=True, text=True, check=False)


def installs(checkout):
    done = make(checkout)
    assert done.returncode == 0, done.stderr
    return "the installer runs" in done.stdout


@pytest.mark.parametrize(
    ("is_built", "pure", "is_reported"), [(True, "", False), (False, "", True), (False, "1", False)]
)
def test_a_missing_c_extension_is_reported(checkout, is_built, pure, is_reported):
    (checkout / "klamm/native.py").write_text(f"IS_ON = {is_built}")
    done = make(checkout, KLAMM_PURE_PYTHON=pure)
    assert ("C extension cannot be loaded" in done.stdout, done.stderr) == (is_reported, "")


def test_a_half_made_environment_is_made_again(checkout):
    failing = checkout / "failing-python"
    failing.write_text(f'#!/bin/sh\n"{sys.executable}" "$@" || exit\n[ "$2" != venv ]')
    failing.chmod(0o755)
    assert make(checkout, python=failing).returncode != 0
    assert not (checkout / ".venv").exists()
    assert installs(checkout)


def test_an_environment_whose_creation_was_killed_is_made_again(checkout):
    killing = checkout / "killing-python"
    script = f'"{sys.executable}" "$@" || exit\nif [ "$2" = venv ]; then touch .venv/half; kill -KILL $PPID; fi'
    killing.write_text(f"#!/bin/sh\n{script}")
    killing.chmod(0o755)
    assert make(checkout, python=killing).returncode != 0
    assert installs(checkout)
    assert not (checkout / ".venv/half").exists()


def test_only_a_failed_installation_is_repeated(checkout):
    (checkout / "tools/__init__.py").write_text("raise SystemExit('no network')")
    assert make(checkout).returncode != 0
    (checkout / "tools/__init__.py").unlink()
    assert installs(checkout)
    assert not installs(checkout)


def test_the_locked_versions_return_after_an_installation_without_them(checkout):
    assert make(checkout, "LOCK=").returncode == 0
    assert installs(checkout)


def test_an_environment_whose_python_is_gone_is_made_again(checkout):
    assert installs(checkout)
    (checkout / ".venv/bin/python").unlink()
    assert installs(checkout)


def test_the_users_own_environment_is_never_deleted(checkout):
    subprocess.run([sys.executable, "-m", "venv", "--without-pip", checkout / ".venv"], check=True)
    assert installs(checkout)
    (checkout / ".venv/bin/python").unlink()
    assert "remove or rename it" in make(checkout).stderr
    assert (checkout / ".venv/pyvenv.cfg").exists()


@pytest.mark.parametrize("target", [".venv/.installed", "clean"])
def test_a_folder_that_make_has_never_used_is_left_alone(checkout, target):
    (checkout / ".venv").mkdir()
    (checkout / ".venv/mine").touch()
    assert "remove or rename it" in make(checkout, target=target).stderr
    assert (checkout / ".venv/mine").exists()


@pytest.mark.parametrize("marker", [".unfinished", ".created-by-make", ".installed"])
@pytest.mark.parametrize(("target", "options"), [("test", ["-n"]), ("help", [])])
def test_a_dry_run_and_help_keep_an_unusable_environment(checkout, marker, target, options):
    (checkout / ".venv").mkdir()
    (checkout / ".venv" / marker).touch()
    assert make(checkout, *options, target=target).returncode == 0
    assert list(checkout.glob(".venv*/*")) == [checkout / ".venv" / marker]


def test_help_lists_every_target_that_has_a_comment(checkout):
    lines = make(checkout, target="help").stdout.splitlines()
    listed = dict(line.split(maxsplit=1) for line in lines)
    assert listed["run"] == "a broker on 127.0.0.1:9092, or on PORT=N, with its data in ./data"
    assert len(listed) == (ROOT / "Makefile").read_text().count(" ## ") - 2  # the recipe of `help` has it twice


@pytest.mark.parametrize(
    ("settings", "needs_pip"),
    [
        ("global.index-url='https://mirror.example/simple'", True),
        (":env:.constraint='allowed.txt'", True),
        ("install.no-index='true'", True),
        ("global.cert='/etc/index/constraint.pem'", False),
    ],
)
def test_uv_does_not_bypass_the_settings_of_pip(settings, needs_pip):
    assert environment.needs_pip(settings) == needs_pip


@pytest.fixture
def pip_commands(monkeypatch, tmp_path):
    commands = []
    monkeypatch.setattr(sys, "prefix", str(tmp_path))
    monkeypatch.setattr(environment, "pip", lambda: ("-m", "pip"))
    monkeypatch.setattr(environment, "_run_visibly", lambda *command: commands.append(" ".join(map(str, command))))
    return commands


def test_pip_installs_the_locked_versions_if_uv_fails(pip_commands):
    environment.install(".[test]", "lock.txt", uv="false")
    assert pip_commands[-1].endswith("--constraint lock.txt --build-constraint lock.txt --editable .[test]")


def test_packages_are_replaced_until_an_interrupted_installation_is_complete(pip_commands):
    with mock.patch.object(environment, "run", side_effect=KeyboardInterrupt), pytest.raises(KeyboardInterrupt):
        environment.install(".[test]", "", uv="uv")
    for project, is_replaced in [(".", True), (".[test]", True), (".[test]", False)]:
        environment.install(project, "", uv="")
        assert ("--ignore-installed" in pip_commands[-1]) == is_replaced


def test_every_development_dependency_is_locked():
    def applying(lines):
        return [each for each in map(Requirement, lines) if each.marker is None or each.marker.evaluate()]

    lines = (ROOT / LOCK).read_text().splitlines()[1:]
    locked = {each.name: str(each.specifier).removeprefix("==") for each in applying(lines)}
    wanted = applying(pins.development_requirements())
    unmet = [each for each in wanted if locked.get(canonicalize_name(each.name), "0") not in each.specifier]
    assert unmet == [], "run `python -m tools.release.pins development`"
