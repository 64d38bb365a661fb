"""Installs each framework into its own cached environment, because the frameworks pin different Kafka clients."""

from __future__ import annotations

import hashlib
import shutil
import sys
import tomllib
from pathlib import Path

from compat.harness.kafka_jars import ROOT, cache_dir, cache_lock
from tools.release.programs import uv


def pins(guide: str) -> list[str]:
    return Path(__file__).with_name(f"requirements-{guide}.txt").read_text("utf-8").splitlines()


def environment(guide: str) -> Path:
    """Return the environment with the guide's pinned packages and klamm's dependencies, creating it on first use.

    klamm itself is not installed, because several checkouts can share the cache. Put the checkout on PYTHONPATH.
    """
    project = tomllib.loads((ROOT / "pyproject.toml").read_text("utf-8"))["project"]
    requirements = "\n".join([*pins(guide), *project["dependencies"]])
    constraints = Path(__file__).with_name(f"constraints-{guide}.txt")
    digest = hashlib.sha256((requirements + constraints.read_text("utf-8") + sys.version).encode()).hexdigest()[:16]
    place = cache_dir() / f"venv-guide-{guide}-{digest}"
    with cache_lock(f"venv-guide-{guide}"):
        if not (place / ".installed").exists():
            shutil.rmtree(place, ignore_errors=True)
            uv("venv", place)
            uv(
                "pip",
                "install",
                "--python",
                place / "bin/python",
                "-r",
                "-",
                "-c",
                constraints.as_uri(),
                text=requirements,
            )
            (place / ".installed").touch()
    return place
