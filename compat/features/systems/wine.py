"""Sets up CPython for Windows under wine. Needs Debian's wine, micromamba, and 1.5 GB in the cache.

python -m compat.features.systems.wine    # installs klamm's wheel too, and prints a script that runs that Python
"""

from __future__ import annotations

import os
import shlex
import shutil
import subprocess
import sys
import tempfile
from pathlib import Path
from typing import Final

from compat.harness.kafka_jars import ROOT, cache_dir, cache_lock, program
from tools.release.programs import PINNED

VERSION: Final = "3.11"
"""Later versions call CopyFile2, which wine 8 lacks."""


def folder() -> Path:
    return cache_dir() / "wine"


def python() -> Path:
    """A script that runs the Python of a virtual environment for Windows, with klamm from a wheel of this checkout."""
    with cache_lock("wine"):
        if not (folder() / "complete").exists():
            _set_up()
        script = _write_script("windows-python", __PYVENV_LAUNCHER__=_on_drive("venv/Scripts/python.exe"))
        _install_klamm(script)
    return script


def command(program: Path) -> list[str | Path]:
    """Runs a program for Windows that has no part of that Python on its PATH. Call `python` first."""
    variables = [f"{name}={text}" for name, text in _environment().items() if name != "WINEPATH"]
    return [sys.executable, Path(__file__).with_name("wine_process.py"), "env", *variables, "wine", program]


def on_linux(path: str) -> str:
    """A path of a program under wine; one of Linux stays as it is."""
    drive, colon, rest = path.partition(":")
    return f"{folder()}/prefix/dosdevices/{drive.lower()}:{rest}".replace("\\", "/") if colon else path


def _set_up() -> None:
    place, base = folder(), folder() / "python"
    shutil.rmtree(place, ignore_errors=True)
    _run(ROOT / ".ci/need", "wine", "/usr/lib/wine/wine64:wine64")
    _run(sys.executable, "-m", "pip", "install", "-q", "--target", place / "tools", "-r", PINNED / "uv.txt",
         "-r", PINNED / "ziglang.txt")  # fmt: skip
    _run(program("micromamba"), "create", "-q", "-y", "-p", base, "--platform", "win-64", "--override-channels",
         "-c", "conda-forge", f"python={VERSION}")  # fmt: skip
    shutil.rmtree(base / "lib", ignore_errors=True)  # pip, at its place for Linux; for wine it would hide `Lib`
    # Wheels that are written in Rust import a function that wine 8 has under another name.
    zig, source = place / "tools/ziglang/zig", place / "empty.c"
    source.write_text("int unused;\n")
    _run(zig, "cc", "-target", "x86_64-windows-gnu", "-O2", "-c", source, "-o", place / "empty.obj")
    _run("wine", "wineboot", "-i")
    _run("wine", "winecfg", "-v", "win10")
    library = place / "prefix/drive_c/windows/system32/bcryptprimitives.dll"
    export = "-export:ProcessPrng=advapi32.SystemFunction036"
    _run(zig, "lld-link", "-dll", "-noentry", place / "empty.obj", export, f"-out:{library}")
    _run(_write_script("base-python"), "-m", "venv", place / "venv")
    (place / "complete").touch()


def _install_klamm(script: Path) -> None:
    """uv on Linux installs the dependencies, as that is much faster. The pip for Windows installs klamm."""
    uv, packages = folder() / "tools/bin/uv", folder() / "venv/Lib/site-packages"
    _run(uv, "pip", "install", "-q", "--target", packages, "--python", sys.executable, "--python-platform", "windows",
         "--python-version", VERSION, "--only-binary", ":all:", "-r", ROOT / "pyproject.toml", "--extra", "test",
         "--constraint", PINNED / "development.txt", "--link-mode", "copy")  # fmt: skip
    with tempfile.TemporaryDirectory() as built:
        _run("env", "KLAMM_PURE_PYTHON=1", sys.executable, "-m", "hatchling", "build", "-t", "wheel", "-d", built)
        (wheel,) = Path(built).glob("*.whl")
        _run(script, "-m", "pip", "install", "-q", "--no-index", "--no-deps", "--force-reinstall", wheel)


def _environment() -> dict[str, str]:
    return {
        "WINEPREFIX": str(folder() / "prefix"),
        "WINEDEBUG": "-all",
        "UV_PYTHON_DOWNLOADS": "never",
        "WINEDLLOVERRIDES": "mscoree=;mshtml=",  # no downloads
        "WINEPATH": ";".join(map(_on_drive, ("venv/Scripts", "python", "python/Library/bin"))),
    }


def _on_drive(path: str) -> str:
    return f"Z:{folder() / path}".replace("/", "\\")


def _write_script(name: str, **more: str) -> Path:
    """It runs the real python.exe, not the launcher of the environment, so that signals reach it."""
    script, variables = folder() / name, [f"{key}={value}" for key, value in (_environment() | more).items()]
    starter = shutil.copy(Path(__file__).with_name("wine_process.py"), folder())
    command = [
        os.path.realpath(sys.executable),
        str(starter),
        "env",
        *variables,
        "wine",
        f"{folder()}/python/python.exe",
    ]
    script.write_text(f'#!/bin/sh\nexec {shlex.join(command)} "$@"\n')
    script.chmod(0o755)
    return script


def _run(*command: str | Path) -> None:
    subprocess.run(command, cwd=ROOT, env={**os.environ, **_environment()}, stdin=subprocess.DEVNULL,
                   stdout=sys.stderr, check=True)  # fmt: skip


if __name__ == "__main__":
    print(python())
