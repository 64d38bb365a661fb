"""Runs a program with klamm's C code compiled for AddressSanitizer and UndefinedBehaviorSanitizer."""

from __future__ import annotations

import importlib.util
import os
import runpy
import subprocess
import sys
import tempfile
from pathlib import Path

_OPTIONS = ["-g", "-O1", "-Wall", "-Wextra", "-Werror", "-fsanitize=address,undefined", "-fno-sanitize-recover"]


def run_sanitized(program: str, arguments: list[str]) -> subprocess.CompletedProcess[str]:
    """Run `python -m PROGRAM ARGUMENTS` with the sanitizers, and capture its stdout. Compiler warnings are errors."""
    import hatch_build

    with tempfile.TemporaryDirectory() as folder:
        extension = Path(folder, Path(hatch_build.EXTENSION).name)
        if reason := hatch_build.build(hatch_build.SOURCES, extension, _OPTIONS):
            raise AssertionError(reason)
        library = subprocess.check_output([*hatch_build.compilers()[0], "-print-file-name=libasan.so"], text=True)
        variables = {
            "LD_PRELOAD": library.strip(),
            "ASAN_OPTIONS": "detect_leaks=0",
            "PYTHONMALLOC": "malloc",
            "KLAMM_PURE_PYTHON": "",
        }
        command = [sys.executable, "-m", "tests.sim.sanitizers", str(extension), program, *arguments]
        return subprocess.run(command, env=os.environ | variables, stdout=subprocess.PIPE, text=True, check=False)


def _run_with_extension(extension: str, program: str, *arguments: str) -> None:
    """Load the extension before klamm looks for its own, and then run the program."""
    spec = importlib.util.spec_from_file_location("klamm.native._native", extension)
    sys.modules[spec.name] = importlib.util.module_from_spec(spec)
    from klamm import native

    assert native.IS_ON and native.c.__file__ == extension, "klamm does not use the sanitized extension"
    sys.argv = [program, *arguments]
    runpy.run_module(program, run_name="__main__", alter_sys=True)


if __name__ == "__main__":
    _run_with_extension(*sys.argv[1:])
