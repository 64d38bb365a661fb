"""Builds the base image from Debian packages, for machines that cannot reach a container registry."""

from __future__ import annotations

import os
import shutil
import subprocess
from typing import Final

from compat.features.image.engine import Engine

RELEASE: Final = "trixie"
BASE: Final = "localhost/debian:trixie-slim"
_MIRROR: Final = "http://deb.debian.org/debian"
_OPTIONS: Final = (
    "--variant=minbase",
    # What the official image of this name leaves out.
    "--dpkgopt=path-exclude=/usr/share/man/*",
    "--dpkgopt=path-exclude=/usr/share/info/*",
    "--dpkgopt=path-exclude=/usr/share/locale/*",
    "--dpkgopt=path-exclude=/usr/share/doc/*",
    "--dpkgopt=path-include=/usr/share/doc/*/copyright",
    "--dpkgopt=force-unsafe-io",
    "--aptopt=Acquire::Check-Valid-Until false",  # mirrors can be snapshots
)
_TIMEOUT_S: Final = 1800  # another architecture is emulated


def make_base(engine: Engine, architecture: str = "") -> str:
    """Create the base if the engine does not have it, and return its name. Raises RuntimeError.

    `architecture` is that of Debian's packages, such as arm64; by default it is the machine's own.
    """
    name = f"{BASE}-{architecture}" if architecture else BASE
    if engine.run("images", "--quiet", name).strip():
        return name
    if shutil.which("mmdebstrap") is None or os.getuid() != 0:
        raise RuntimeError("a base from Debian's packages requires mmdebstrap and root")
    of = [f"--arch={architecture}"] if architecture else []
    command = ["mmdebstrap", *_OPTIONS, *of, RELEASE, "-", _MIRROR]
    with subprocess.Popen(command, stdin=subprocess.DEVNULL, stdout=subprocess.PIPE, stderr=subprocess.PIPE) as making:
        done = subprocess.run(
            [engine.program, "import", *of, "-", name], env=engine.environment, stdin=making.stdout,
            capture_output=True, text=True, timeout=_TIMEOUT_S, check=False,
        )  # fmt: skip
        assert making.stderr is not None
        said = making.stderr.read().decode(errors="replace")
    if making.returncode or done.returncode:
        raise RuntimeError(f"{' '.join(command)} failed:\n{said[-3000:]}\n{done.stderr[-1000:]}")
    return name
