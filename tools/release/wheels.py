"""Builds the sdist, the pure wheel, and a native wheel for each platform whose Python can load it on this machine.

python -m tools.release.wheels [FOLDER]    # `make wheels`; the default is dist/
"""

from __future__ import annotations

import sys
import tempfile
from pathlib import Path
from typing import Final

import hatch_build
from tools.release.platforms import MACOS, PLATFORMS, WINDOWS, Platform
from tools.release.programs import ROOT, Failed, zig
from tools.release.pythons import NoPython, Python, python
from tools.release.wheel_build import pure_wheel, sdist, wheel_with

_MEMCPY: Final = """
void *memcpy(void *to, const void *from, __SIZE_TYPE__ size) {
    for (__SIZE_TYPE__ index = 0; index < size; index++)
        ((char *)to)[index] = ((const char *)from)[index];
    return to;
}
"""
"""The compiler calls memcpy for a copy of variable size. On Windows, the module cannot take it from the process."""


def build_all(folder: Path) -> dict[Platform, Path]:
    """The wheel that an installer chooses on each platform. Prints a line for each wheel. Raises Failed."""
    folder.mkdir(parents=True, exist_ok=True)
    pure = pure_wheel(folder)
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
        return pure_wheel(folder)


def native_wheel(platform: Platform, interpreter: Python, folder: Path) -> Path:
    """Cross-compile the extension, and build a wheel with it if `interpreter` can use it. Raises Failed."""
    with tempfile.TemporaryDirectory() as work:
        return wheel_with(_compile(platform, interpreter.include, Path(work)), platform, interpreter.command, folder)


def _compile(platform: Platform, include: Path, work: Path) -> Path:
    """Linked without a C library, the module runs with any version of glibc and any C runtime."""
    module = work / ("_native.pyd" if platform.system == WINDOWS else Path(hatch_build.EXTENSION).name)
    compiler = ("cc", "-target", platform.zig_name, *hatch_build.OPTIONS, f"-I{include}")
    if platform.system == MACOS:
        zig(*compiler, *hatch_build.SOURCES, "-s", "-shared", "-undefined", "dynamic_lookup", "-o", module)
        return module
    sources = list(hatch_build.SOURCES)
    if platform.system == WINDOWS:
        sources.append(work / "memcpy.c")
        sources[-1].write_text(_MEMCPY)
    objects = [work / f"{source.stem}.o" for source in sources]
    for source, compiled in zip(sources, objects, strict=True):
        zig(*compiler, source, "-c", "-o", compiled)
    if platform.system == WINDOWS:
        zig("lld-link", "-dll", "-noentry", *objects, include.parent / "libs/python3.lib", f"-out:{module}")
    else:
        zig("ld.lld", "-shared", "-s", *objects, "-o", module)
    return module


if __name__ == "__main__":
    try:
        build_all(into := Path(sys.argv[1]) if sys.argv[1:] else ROOT / "dist")
        print(f"built {sdist(into).name}")
    except Failed as error:
        sys.exit(str(error))
