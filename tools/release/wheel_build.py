"""Builds one wheel or the sdist with the pinned hatchling, and checks its native code."""

from __future__ import annotations

import shutil
import tempfile
import zipfile
from collections.abc import Mapping, Sequence
from pathlib import Path
from typing import Final

from tools.release.platforms import Platform
from tools.release.programs import ROOT, run, run_tool

_LOAD: Final = """
import os, sys
sys.path.insert(0, os.getcwd())
from klamm.kproto import record_walk
from klamm.kproto import crc32c_fallback
from klamm.native import IS_ON, _native
from klamm.kproto.record_encoding import Record, encode_records

assert IS_ON and _native.__file__.startswith(os.getcwd()), _native
data = encode_records([Record(index, 1 << 40 | index, b"key", bytes(index)) for index in range(400)], 0, 0)
for end in (len(data), len(data) - 1, 1000, 0):
    arguments = (data[:end], 0, 0, 400, 0, 0, 1 << 62, True, True)
    assert record_walk.walk(*arguments) == record_walk.walk_in_python(*arguments), end
    assert _native.crc32c(data[:end]) == crc32c_fallback.crc32c(data[:end]), end
"""


def pure_wheel(folder: Path) -> Path:
    with tempfile.TemporaryDirectory() as work:
        return Path(shutil.copy(_build(Path(work), {"KLAMM_PURE_PYTHON": "1"}), folder))


def sdist(folder: Path) -> Path:
    with tempfile.TemporaryDirectory() as work:
        return Path(shutil.copy(_build(Path(work), {}, "sdist"), folder))


def wheel_with(module: Path, platform: Platform, python: Sequence[str | Path], folder: Path) -> Path:
    """Build a native wheel. It only reaches `folder` after `python` has checked records with it. Raises Failed."""
    with tempfile.TemporaryDirectory() as name:
        work = Path(name).resolve()
        wheel = _build(work, {"KLAMM_PURE_PYTHON": "", "KLAMM_MODULE": str(module), "KLAMM_PLATFORM": platform.tag})
        with zipfile.ZipFile(wheel) as archive:
            archive.extractall(work / "unpacked")
        (work / "unpacked/load.py").write_text(_LOAD)
        run(*python, "-S", "load.py", cwd=work / "unpacked", env={"KLAMM_PURE_PYTHON": ""})
        return Path(shutil.copy(wheel, folder))


def _build(work: Path, variables: Mapping[str, str], target: str = "wheel") -> Path:
    run_tool("hatchling", "-m", "hatchling", "build", "-t", target, "-d", work / "dist", cwd=ROOT,
             env={"KLAMM_MODULE": "", "KLAMM_REQUIRE_NATIVE": "", **variables})  # fmt: skip
    (built,) = (work / "dist").glob("klamm-*")
    return built
