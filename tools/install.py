"""Makes this checkout of klamm a test dependency for Java, Node or Go on this machine.

Run it in your project's directory, for example: python3 ../klamm/tools/install.py node

  java  installs the artifacts dev.klamm:* in your local Maven repository
  node  adds the package klamm to package.json, with npm, pnpm or Yarn
  go    adds the module to go.mod, and unpacks the klamm program

It downloads pinned packages from PyPI and conda-forge. It needs no root, and installs no system packages.
"""

from __future__ import annotations

import sys

if sys.version_info < (3, 11):  # noqa: UP036
    sys.exit(f"klamm needs Python 3.11 or newer, but {sys.executable} is Python {sys.version.split()[0]}")

import argparse
import contextlib
import json
import os
import re
import shutil
import subprocess
import tempfile
from pathlib import Path
from typing import Final

if __name__ == "__main__":
    sys.path[0] = str(Path(__file__).resolve().parents[1])

from klamm import __version__
from tools.release import archives
from tools.release.platforms import this_target
from tools.release.programs import ROOT, Failed, run

_DIST: Final = ROOT / "dist"
_GO_MODULE: Final = "klamm.dev/klamm/clients/go"
_LOCK_FILES: Final = {"pnpm-lock.yaml": "pnpm", "yarn.lock": "yarn", "package-lock.json": "npm"}
_PROJECT_FILES: Final = {"node": ("package.json", "npm init -y"), "go": ("go.mod", "go mod init NAME")}


def install_java(archive: Path | None) -> None:
    print("Compiling the Java packages. The first time, Maven downloads Spring and Quarkus, which can take minutes.")
    _show_and_run("mvn", "--batch-mode", "--quiet", "--file", str(ROOT / "clients/jvm"), "-Dmaven.test.skip", "install")
    others = "klamm-spring, klamm-quarkus and klamm-quarkus-deployment"
    print(f"Installed dev.klamm:klamm:{__version__}, {others} in your local Maven repository.")


def install_node(archive: Path | None) -> None:
    """Add the library to the project, but put the archive into the cache: the lock file then fits every platform."""
    if archive:
        with tempfile.TemporaryDirectory(dir=_installed()) as work:
            for file in (archive, archives.list_of(archive)):
                Path(shutil.copy(file, work)).replace(_installed() / file.name)
    tarball = run("node", ROOT / "clients/node/pack.js", "--library", _DIST / "node").strip()
    manager = package_manager(Path.cwd())
    add = {"npm": ("install", "--save-dev"), "pnpm": ("add", "--save-dev"), "yarn": ("add", "--dev")}[manager]
    _show_and_run(manager, *add, f"klamm@file:{_relative(_DIST / 'node' / tarball)}")
    if (packaged := f"klamm-{this_target()}") in re.findall(r"[\w-]+", Path("package.json").read_text("utf-8")):
        print(f"The package {packaged} takes precedence over the new archive. Remove it: {manager} remove {packaged}")


def install_go(archive: Path | None) -> None:
    module = _relative(ROOT / "clients/go")
    _show_and_run("go", "mod", "edit", f"-require={_GO_MODULE}@v0.0.0", f"-replace={_GO_MODULE}={module}")
    if not archive:
        return
    folder = _installed() / f"klamm-{__version__}"
    unpack_program(archive, folder)
    line = f'$env:PATH = "{folder};$env:PATH"' if sys.platform == "win32" else f'export PATH="{folder}:$PATH"'
    print(f"Put the klamm program on PATH: {line}")


def unpack_program(archive: Path, folder: Path) -> None:
    """Make `folder` have the archive's files. It is on the user's PATH, so any other files in it stay."""
    listed, wanted = folder / "files", archives.list_of(archive).read_text("utf-8")
    if not listed.exists() and any(folder.glob("*")):
        raise Failed(f"{folder} has files that klamm has not installed: move them away")
    previous = listed.read_text("utf-8") if listed.exists() else ""
    old, new = _names_in(previous), _names_in(wanted)
    if previous == wanted and all((folder / name).exists() for name in new):
        return
    folder.mkdir(exist_ok=True)
    with tempfile.TemporaryDirectory(dir=folder.parent) as work:
        unpacked = archives.unpack(archive, Path(work))
        listed.write_text(previous + wanted, "utf-8")  # so that the next run completes an interrupted one
        for name in old - new:
            (folder / name).unlink(missing_ok=True)
            for parent in Path(name).parents[:-1]:  # Python would import an empty directory as a package
                with contextlib.suppress(OSError):
                    (folder / parent).rmdir()
        for name in new:
            (folder / name).parent.mkdir(parents=True, exist_ok=True)
            (unpacked / name).replace(folder / name)
    listed.write_text(wanted, "utf-8")


def _names_in(file_list: str) -> set[str]:
    """Return the paths in an archive's file list, without their top directory."""
    return {
        name for name in re.findall(r"^\d+ \w+ [^/\n]+/([^/\n].*)$", file_list, re.M) if ".." not in name.split("/")
    }


def package_manager(project: Path) -> str:
    """Return the package manager that the project, or the workspace around it, names or has a lock file of."""
    for folder in (project, *project.parents):
        manifest = _manifest(folder)
        if folder != project and "workspaces" not in manifest and not (folder / "pnpm-workspace.yaml").exists():
            continue  # for example, a stray yarn.lock in the home
        if (named := str(manifest.get("packageManager")).partition("@")[0]) in _LOCK_FILES.values():
            return named
        for name, manager in _LOCK_FILES.items():
            if (folder / name).exists():
                return manager
    return "npm"


def _manifest(folder: Path) -> dict[str, object]:
    file = folder / "package.json"
    try:
        return {**json.loads(file.read_bytes())} if file.is_file() else {}
    except (ValueError, TypeError) as error:
        raise Failed(f"{file} is not a JSON object: {error}") from None


def _installed() -> Path:
    folder = Path(os.environ.get("KLAMM_CACHE") or Path.home() / ".cache/klamm").resolve() / "installed"
    folder.mkdir(parents=True, exist_ok=True)
    return folder


def _relative(path: Path) -> str:
    """Return the path as the project's files should name it, so that they also work in another place."""
    try:
        relative = Path(os.path.relpath(path)).as_posix()
    except ValueError:  # on another drive
        return path.as_posix()
    return relative if relative.startswith("../") else f"./{relative}"


def _show_and_run(name: str, *arguments: str) -> None:
    print("+", name, *arguments, flush=True)
    if status := subprocess.call([shutil.which(name) or name, *arguments]):  # finds npm.cmd on Windows
        raise Failed(f"{name} ended with status {status}")


def _check(language: str) -> None:
    """Fail before anything is built or changed."""
    if language in _PROJECT_FILES:
        name, command = _PROJECT_FILES[language]
        if not Path(name).is_file():
            raise Failed(f"{Path.cwd()} has no {name}: run this in your project's directory, or run `{command}` first")
    needed = ["node", package_manager(Path.cwd())] if language == "node" else ["go" if language == "go" else "mvn"]
    for program in needed:
        if not shutil.which(program):
            raise Failed(f"the {language} package needs {program}, which is not on PATH")


def _archive() -> Path | None:
    if not this_target() and (own := os.environ.get("KLAMM_EXECUTABLE") or shutil.which("klamm")):
        print(f"This platform has no archive, so the tests will run {own}.")
        return None
    print("Building klamm's archive for this machine, unless it is up to date.", flush=True)
    return archives.build_here(_DIST)


def main() -> None:
    installers = {"java": install_java, "node": install_node, "go": install_go}
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("languages", nargs="+", choices=installers, metavar="LANGUAGE", help="java, node or go")
    languages = parser.parse_args().languages
    try:
        for language in languages:
            _check(language)
        archive = _archive()
        for language in languages:
            installers[language](archive)
    except (Failed, OSError) as error:
        sys.exit(f"cannot install klamm: {error}")


if __name__ == "__main__":
    main()
