"""Provides a Python for each supported platform, where this machine can run one."""

from __future__ import annotations

import shutil
import sys
import sysconfig
from pathlib import Path
from subprocess import CalledProcessError
from typing import Final, NamedTuple

from compat.features.systems import wine
from compat.harness.kafka_jars import ROOT, MissingTool, cache_dir, cache_lock
from tools.release.platforms import ARM, GLIBC, MUSL, WINDOWS, X86, Platform, this_platform
from tools.release.programs import Failed, run

VERSIONS: Final = ("3.11", "3.12", "3.13", "3.14", "3.15")


class Python(NamedTuple):
    command: tuple[str | Path, ...]
    include: Path
    """The folder with its `Python.h`."""


class NoPython(Exception):
    """This machine cannot get or run that Python. The message says why."""


def python(platform: Platform, version: str | None = None) -> Python:
    """Of any version if `version` is None. It is set up in the cache when first needed. Raises NoPython."""
    wanted, here = (platform.system, platform.processor), this_platform()
    try:
        if wanted == here and version in (None, sysconfig.get_python_version()):
            return Python((sys.executable,), Path(sysconfig.get_path("include")))
        version = version or VERSIONS[0]
        if wanted == here and platform.system != MUSL:
            return _from_conda_forge(version)
        if here == (GLIBC, X86) and wanted in _FOREIGN:
            return _FOREIGN[wanted](version)
    except Failed as error:
        raise NoPython(f"its Python cannot be set up: ... {' '.join(str(error).split())[-200:]}") from None
    raise NoPython("this machine cannot run its Python")


def _from_conda_forge(version: str, subdir: str = "") -> Python:
    place = cache_dir() / "pythons" / f"{subdir or 'local'}-{version}"
    with cache_lock("pythons"):
        if not (place / "complete").exists():
            shutil.rmtree(place, ignore_errors=True)
            options = ["--platform", subdir] if subdir else []
            build = f"=*_cp{version.replace('.', '')}" if version >= "3.13" else ""  # not the free-threaded one
            run("micromamba", "create", "-y", "-p", place, *options, "--no-pyc", "--override-channels",
                "-c", "conda-forge", f"python={version}.*{build}")  # fmt: skip
            (place / "complete").touch()
    return Python((place / f"bin/python{version}",), place / f"include/python{version}")


def _under_qemu(version: str) -> Python:
    arm = _from_conda_forge(version, "linux-aarch64")
    libraries = "/usr/aarch64-linux-gnu"
    run(ROOT / ".ci/need", "qemu-aarch64:qemu-user", f"{libraries}/lib/ld-linux-aarch64.so.1:libc6-arm64-cross")
    return Python(("qemu-aarch64", "-L", libraries, *arm.command), arm.include)


def _with_musl(version: str) -> Python:
    place = cache_dir() / "pythons" / "musl"
    with cache_lock("pythons-musl"):
        if not (place / "complete").exists():
            run(Path(__file__).with_name("build_musl_python.sh"), place)
            (place / "complete").touch()
    if not (place / f"bin/python{version}").exists():
        raise NoPython("only the version of Debian's sources is built with musl")
    loader = place / "musl/usr/lib/x86_64-linux-musl/libc.so"
    return Python((loader, place / f"bin/python{version}"), place / f"include/python{version}")


def _under_wine(version: str) -> Python:
    if version != wine.VERSION:
        raise NoPython(f"wine only runs Python {wine.VERSION}")
    script = wine.folder() / "windows-python"
    if not script.exists():  # `wine.python` also installs klamm again
        try:
            wine.python()
        except (MissingTool, CalledProcessError) as error:
            raise Failed(str(error)) from None
    return Python((script,), wine.folder() / "python/include")


_FOREIGN: Final = {(GLIBC, ARM): _under_qemu, (MUSL, X86): _with_musl, (WINDOWS, X86): _under_wine}
"""What runs on Debian for x86-64."""
