"""Installs this checkout, with the locked versions of its dependencies, into the virtual environment that runs this.

`make` calls it in an empty environment, so it may only use the standard library.
"""

from __future__ import annotations

import argparse
import os
import shutil
import subprocess
import sys
from importlib.util import find_spec
from pathlib import Path
from typing import Final

from tools.release.programs import ROOT, Failed, pip, run, run_tool

_FIND_UV: Final = "auto"
_SETTINGS_FOR_PIP: Final = ("index-url", "extra-index-url", "no-index", "constraint")
"""uv ignores pip's settings. With one of these, it would install other packages than the user allows."""
_ADVICE: Final = """\
- If the package index could not be reached, check your network, and run make again.
- If a locked version does not support your Python, add LOCK= to make's command.
- To start over, run `make clean`, which deletes .venv."""


def needs_pip(pip_settings: str) -> bool:
    """Return whether the output of `pip config list` has a setting that only pip would follow."""
    return any(f".{name}=" in pip_settings for name in _SETTINGS_FOR_PIP)


def _find_uv() -> str:
    """Return the path of uv, which is several times faster than pip, or "" if pip has to install. Raises Failed."""
    if needs_pip(run(sys.executable, *pip(), "config", "list")):
        return ""
    if installed := shutil.which("uv"):
        return installed
    return run_tool("uv", "-c", "import uv; print(uv.find_uv_bin())").strip()


def _install_with_uv(uv: str, project: str, lock: str, *, reinstalls: bool) -> None:
    options = ["--quiet", "--python", sys.executable, "--reinstall-package", "klamm", "--editable", project]
    if lock:
        options += ["--constraint", lock, "--build-constraint", lock]
    if reinstalls:
        options.append("--reinstall")
    if not _has_pip():
        options.append("pip")
    # Like pip, trust the system's certificates, which include those of a company's proxy.
    settings = {"UV_SYSTEM_CERTS": os.environ.get("UV_SYSTEM_CERTS", "1")}
    run(uv, "pip", "install", *options, cwd=ROOT, env=settings)


def _install_with_pip(project: str, lock: str, *, reinstalls: bool) -> None:
    # Compiling all modules of all packages would take most of the time.
    install = ["install", "--quiet", "--disable-pip-version-check", "--no-compile"]
    if lock:
        install += ["--constraint", lock]
    if _has_pip():
        _run_visibly(sys.executable, *pip(), *install, "pip")
    else:  # a downloaded pip would count itself as installed
        _run_visibly(sys.executable, *pip(), *install, "--ignore-installed", "pip")
    if lock:
        install += ["--build-constraint", lock]  # the locked pip has this option, but Debian's does not
    if reinstalls:
        install.append("--ignore-installed")
    _run_visibly(sys.executable, "-m", "pip", *install, "--editable", project)


def _has_pip() -> bool:
    """Return whether the environment has pip. On Debian it has none at first, unless python3-venv is installed."""
    return find_spec("pip") is not None


def _run_visibly(*command: str | Path) -> None:
    if subprocess.run(command, cwd=ROOT, check=False).returncode != 0:
        raise Failed("pip's messages are above")


def install(project: str, lock: str, uv: str) -> None:
    """Install a project, such as `.[test]`. Raises Failed.

    An interrupted installer leaves incomplete packages that count as installed, so the next call installs all again.
    """
    environment = Path(sys.prefix)
    was_interrupted = any(environment.glob(".installing*"))
    marker = environment / f".installing{project.removeprefix('.')}"
    marker.touch()
    _install_with_uv_or_pip(project, lock, uv, reinstalls=was_interrupted)
    marker.unlink(missing_ok=True)


def _install_with_uv_or_pip(project: str, lock: str, uv: str, *, reinstalls: bool) -> None:
    try:
        if uv == _FIND_UV:
            uv = _find_uv()
        if uv:
            _install_with_uv(uv, project, lock, reinstalls=reinstalls)
            return
    except Failed as error:
        print(f"cannot install with uv, so trying pip: {error}", file=sys.stderr)
    _install_with_pip(project, lock, reinstalls=reinstalls)


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("project", help="the checkout with its extras, such as .[test]")
    parser.add_argument("--lock", required=True, help="a file of constraints, or empty for none")
    parser.add_argument("--uv", default=_FIND_UV, help="the path of uv, or empty to use pip")
    options = parser.parse_args()
    if sys.prefix == sys.base_prefix:
        parser.error(f"{sys.executable} is not in a virtual environment")
    try:
        install(options.project, options.lock, options.uv)
    except (Failed, OSError) as error:
        sys.exit(f"the installation has failed: {error}\n{_ADVICE}")
    except KeyboardInterrupt:
        sys.exit("the installation was interrupted")


if __name__ == "__main__":
    main()
