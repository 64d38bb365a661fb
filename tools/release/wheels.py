"""Builds the pure wheel, and a native one for each platform whose Python can load it on this machine.

python -m tools.release.wheels [FOLDER]    # `make wheels`; the default is dist/
"""

from __future__ import annotations

import shutil
import sys
import tempfile
import zipfile
from pathlib import Path
from typing import Final

import hatch_build
from compat.harness.kafka_jars import ROOT
from tools.release.programs import Failed, run, zig
from tools.release.pythons import MACOS, PLATFORMS, WINDOWS, NoPython, Platform, Python, python

_LOAD: Final = """
import os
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


def build_all(folder: Path) -> dict[Platform, Path]:
    """The wheel that an installer chooses on each platform. Prints a line for each wheel. Raises Failed."""
    folder.mkdir(parents=True, exist_ok=True)
    pure = _pure_wheel(folder)
    print(f"built {pure.name}", flush=True)
    wheels = dict.fromkeys(PLATFORMS, pure)
    for platform in PLATFORMS:
        try:
            wheels[platform] = native_wheel(platform, python(platform), folder)
        except NoPython as reason:
            print(f"left out {platform.tag}, which gets the pure wheel: {reason}", flush=True)
        else:
            print(f"built and loaded {wheels[platform].name}", flush=True)
    return wheels


def wheel_for(platform: Platform, folder: Path) -> Path:
    """The native wheel if this machine can load its module, and otherwise the pure one. Raises Failed."""
    try:
        return native_wheel(platform, python(platform), folder)
    except NoPython as reason:
        print(f"{platform} gets no native code: {reason}", flush=True)
        return _pure_wheel(folder)


def _pure_wheel(folder: Path) -> Path:
    with tempfile.TemporaryDirectory() as work:
        return Path(shutil.copy(_build(Path(work), {"KLAMM_PURE_PYTHON": "1"}), folder))


def native_wheel(platform: Platform, interpreter: Python, folder: Path) -> Path:
    """The wheel only reaches `folder` after `interpreter` has checked records with its module. Raises Failed."""
    with tempfile.TemporaryDirectory() as name:
        work = Path(name)
        module = _compile(platform, interpreter.include, work)
        wheel = _build(work, {"KLAMM_PURE_PYTHON": "", "KLAMM_MODULE": str(module), "KLAMM_PLATFORM": platform.tag})
        with zipfile.ZipFile(wheel) as archive:
            archive.extractall(work / "unpacked")
        (work / "unpacked/load.py").write_text(_LOAD)
        run(*interpreter.command, "-S", "load.py", cwd=work / "unpacked", env={"KLAMM_PURE_PYTHON": ""})
        return Path(shutil.copy(wheel, folder))


def _compile(platform: Platform, include: Path, work: Path) -> Path:
    """Linked without a C library, the module runs with any version of glibc and any C runtime."""
    module = work / ("_native.pyd" if platform.system == WINDOWS else Path(hatch_build.EXTENSION).name)
    compiler = ("cc", "-target", platform.zig_name, *hatch_build.OPTIONS, f"-I{include}")
    if platform.system == MACOS:
        zig(*compiler, *hatch_build.SOURCES, "-s", "-shared", "-undefined", "dynamic_lookup", "-o", module)
        return module
    objects = [work / f"{source.stem}.o" for source in hatch_build.SOURCES]
    for source, compiled in zip(hatch_build.SOURCES, objects, strict=True):
        zig(*compiler, source, "-c", "-o", compiled)
    if platform.system == WINDOWS:
        zig("lld-link", "-dll", "-noentry", *objects, include.parent / "libs/python3.lib", f"-out:{module}")
    else:
        zig("ld.lld", "-shared", "-s", *objects, "-o", module)
    return module


def _build(work: Path, variables: dict[str, str]) -> Path:
    run(sys.executable, "-m", "hatchling", "build", "-t", "wheel", "-d", work / "dist", cwd=ROOT,
        env={"KLAMM_REQUIRE_NATIVE": "", **variables})  # fmt: skip
    (wheel,) = (work / "dist").glob("*.whl")
    return wheel


if __name__ == "__main__":
    try:
        build_all(Path(sys.argv[1]) if sys.argv[1:] else ROOT / "dist")
    except Failed as error:
        sys.exit(str(error))
