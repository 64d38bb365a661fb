"""Tests the installation by `make`, with an installer that does nothing."""

import os
import shutil
import subprocess
import sys
from pathlib import Path

import pytest

pytestmark = pytest.mark.slow

ROOT = Path(__file__).parents[1]


@pytest.mark.posix("it needs make")
@pytest.mark.parametrize(
    ("is_built", "pure", "is_reported"), [(True, "", False), (False, "", True), (False, "1", False)]
)
def test_a_missing_c_extension_is_reported(tmp_path, is_built, pure, is_reported):
    for name in ("Makefile", "pyproject.toml", "hatch_build.py"):
        shutil.copy(ROOT / name, tmp_path)
    (tmp_path / ".venv/bin").mkdir(parents=True)
    (tmp_path / ".venv/bin/python").symlink_to(sys.executable)
    (tmp_path / "klamm").mkdir()
    (tmp_path / "klamm/__init__.py").touch()
    (tmp_path / "klamm/native.py").write_text(f"IS_ON = {is_built}")
    environment = {"PATH": os.environ["PATH"], "KLAMM_PURE_PYTHON": pure}
    command = ["make", ".venv/.installed", "UV=", "WITH_PIP=true"]
    done = subprocess.run(command, cwd=tmp_path, env=environment, capture_output=True, text=True, check=True)
    assert ("C extension cannot be loaded" in done.stdout, done.stderr) == (is_reported, "")
