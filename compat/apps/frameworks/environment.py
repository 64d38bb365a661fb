"""Creates virtual environments in the cache, to keep the frameworks' dependencies out of klamm's environment."""

from __future__ import annotations

import hashlib
import shutil
import subprocess
import sys
import tempfile
from pathlib import Path

from compat.harness.kafka_jars import cache_dir, cache_lock

HERE = Path(__file__).resolve().parent
INSTALL_TIMEOUT_S = 1500
_STAMP = ".installed"


def python_of(framework: str, folder: Path = HERE) -> Path:
    """Return the interpreter of the virtual environment for `requirements-<framework>.txt`, creating it if needed."""
    requirements = folder / f"requirements-{framework}.txt"
    constraints = folder / f"constraints-{framework}.txt"
    inputs = requirements.read_bytes() + constraints.read_bytes() + sys.version.encode()
    digest = hashlib.sha256(inputs).hexdigest()[:16]
    place = cache_dir() / f"venv-{framework}-{digest}"
    with cache_lock(f"venv-{framework}"):
        if not (place / _STAMP).exists():
            # Build it in place: a virtual environment cannot be renamed, because its scripts contain its path.
            shutil.rmtree(place, ignore_errors=True)
            _run([sys.executable, "-m", "venv", str(place)])
            install = [str(place / "bin" / "python"), "-m", "pip", "install", "--quiet", "--disable-pip-version-check"]
            # Python compiles the modules that a test imports, which are few of those that pip would compile.
            _run([*install, "--no-compile", "-r", str(requirements), "-c", str(constraints)])
            (place / _STAMP).touch()
    return place / "bin" / "python"


def _run(command: list[str]) -> None:
    with tempfile.TemporaryFile("w+") as said:
        done = subprocess.run(command, stdin=subprocess.DEVNULL, stdout=said, stderr=said, timeout=INSTALL_TIMEOUT_S)
        if done.returncode != 0:
            said.seek(0)
            raise RuntimeError(f"{' '.join(command)} failed:\n{said.read()[-4000:]}")
