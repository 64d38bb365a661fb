"""Runs Maven and Gradle for the tests of the JVM's artifacts."""

from __future__ import annotations

import os
import shutil
import signal
import subprocess
import sys
from collections.abc import Mapping
from pathlib import Path
from typing import Final

from compat.harness.kafka_jars import ROOT
from klamm import __version__

PROJECTS: Final = Path(__file__).parent / "jvm"
REPOSITORY: Final = ROOT / ".cache/maven"
"""The artifacts stay out of the user's own repository."""
_WITH_THIS_KLAMM: Final = {
    "KLAMM_EXECUTABLE": str(Path(sys.executable).with_name("klamm")),
    "JAVA_TOOL_OPTIONS": "-XX:TieredStopAtLevel=1",
}


def run(folder: Path, *command: str | Path, status: int = 0, environ: Mapping[str, str] | None = None) -> str:
    """Run a build tool, check its exit status, and return its output. By default, its tests use this checkout."""
    environ = environ or os.environ | _WITH_THIS_KLAMM
    with subprocess.Popen(
        command, cwd=folder, env=environ, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, start_new_session=True
    ) as process:
        try:
            output = process.communicate()[0].decode(errors="replace")
        except BaseException:  # after a timeout, also stop the JVM that runs the tests
            os.killpg(process.pid, signal.SIGKILL)
            raise
    assert process.returncode == status, output[-8000:]
    return output


def maven(folder: Path, *arguments: str, status: int = 0, environ: Mapping[str, str] | None = None) -> str:
    options = "-B", "-ntp", f"-Dmaven.repo.local={REPOSITORY}", f"-Dklamm.version={__version__}"
    return run(folder, "mvn", *options, *arguments, status=status, environ=environ)


def copy_project(source: Path, folder: Path) -> Path:
    return shutil.copytree(source, folder, dirs_exist_ok=True, ignore=shutil.ignore_patterns("target"))


def install(folder: Path, module: str, archives: Path | str = "none") -> None:
    """Build a module of clients/jvm and its dependencies in `folder`, and install them in `REPOSITORY`.

    If the variable KLAMM_ARCHIVES names a release's directory, this installs that release's jars instead.
    """
    if (release := os.environ.get("KLAMM_ARCHIVES")) and Path(release, "maven").is_dir():
        shutil.copytree(Path(release, "maven"), REPOSITORY, dirs_exist_ok=True)
        return
    copy_project(ROOT / "clients/jvm", folder)
    maven(folder, "install", "-pl", module, "-am", "-Dmaven.test.skip", f"-Dklamm.archives={archives}")
