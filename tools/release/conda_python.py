"""Downloads the pinned packages of conda-forge's CPython, and assembles an interpreter that runs from any directory.

The packages are only unpacked. Installing them would write a path into their files, and break their signatures.
"""

from __future__ import annotations

import json
import shutil
from collections.abc import Iterable, Sequence
from functools import partial
from pathlib import Path
from typing import Final, NamedTuple

from tools.release.platforms import TARGETS, WINDOWS
from tools.release.programs import PINNED, cached, run_tool

VERSION: Final = "3.11"
UNUSED: Final = (
    "site-packages", "__pycache__", "test", "idlelib", "tkinter", "turtle*", "lib2to3", "ensurepip", "distutils",
    "venv", "pydoc_data", "config-3*", "sqlite3", "curses", "msilib", "dbm", "*.ico",
    "_tkinter.*", "_sqlite3.*", "_curses*", "readline.*", "nis.*", "_crypt.*", "_msi.*", "_test*", "*_test.*", "xx*",
    "_xx*", "ossaudiodev.*", "audioop.*", "winsound.*", "_dbm.*", "_gdbm.*",
)  # fmt: skip
"""The parts of Python that are left out. Some would bring libraries under the GPL."""
_OF_THE_SYSTEM: Final = ("ucrt", "libgcc")
_DOWNLOAD: Final = """
import asyncio, hashlib, os, pathlib, sys
from rattler import Client
from rattler.package_streaming import download_to_path, extract

url, digest, folder = sys.argv[1:]
file = pathlib.Path(folder).with_name(url.rpartition("/")[2])
try:
    asyncio.run(download_to_path(Client.default_client(), url, file))
except Exception as error:
    sys.exit(f"cannot download {url}: {error}. Check your network, and HTTPS_PROXY if you need a proxy.")
if hashlib.sha256(file.read_bytes()).hexdigest() != digest:
    sys.exit(f"{url} does not have the pinned SHA-256 digest {digest}")
extract(file, folder)
os._exit(0)  # rattler's threads can outlive the interpreter's shutdown
"""


class Package(NamedTuple):
    name: str
    version: str
    licence: str
    licence_files: Iterable[Path]
    folder: Path


def pinned_packages(target: str) -> list[Package]:
    return [package(line) for line in (PINNED / f"{target}.txt").read_text().splitlines() if line.startswith("http")]


def package(pin: str) -> Package:
    """Return the unpacked package for `URL#SHA256`, downloading it on first use. Raises Failed."""
    url, _, digest = pin.partition("#")
    folder = cached(f"conda/{digest[:16]}", partial(run_tool, "py-rattler", "-c", _DOWNLOAD, url, digest))
    index = json.loads((folder / "info/index.json").read_bytes())
    texts = [path for path in folder.glob("info/licenses/**/*") if path.suffix.lower() not in (".docx", ".rtf")]
    return Package(index["name"], index["version"], index.get("license", ""), texts, folder)


def standard_library(target: str, packages: Sequence[Package]) -> Path:
    return python_folder(packages) / ("Lib" if TARGETS[target][0].system == WINDOWS else f"lib/python{VERSION}")


def python_folder(packages: Sequence[Package]) -> Path:
    return next(package.folder for package in packages if package.name == "python")


def program(target: str, home: Path) -> Path:
    return home / ("python.exe" if TARGETS[target][0].system == WINDOWS else "bin/python3")


def assemble(target: str, packages: Sequence[Package], home: Path, library: str = "python.zip") -> list[Package]:
    """Copy the interpreter and its compiled modules to `home`, and return the packages that contributed a file.

    The interpreter looks for the standard library in `library`, which is absolute or relative to `home`.
    """
    own, ignore = python_folder(packages), shutil.ignore_patterns(*UNUSED)
    if TARGETS[target][0].system == WINDOWS:
        libraries = home
        shutil.copytree(own / "DLLs", home / "DLLs", ignore=ignore)
        for name in ("python.exe", "python3.dll", f"python{VERSION.replace('.', '')}.dll"):
            shutil.copy(own / name, home)
        paths, path_file = [library, "DLLs", "../packages"], home / "python._pth"
    else:
        libraries, modules = home / "lib", f"lib/python{VERSION}/lib-dynload"  # they load libraries two folders up
        shutil.copytree(own / modules, home / modules, ignore=ignore)
        (home / "bin").mkdir()
        shutil.copy(own / f"bin/python{VERSION}", home / "bin/python3")
        paths = [Path("..", library).as_posix(), f"../{modules}", "../../packages"]
        path_file = home / "bin/python3._pth"
    # With this file, Python ignores variables such as PYTHONPATH, also in klamm's child processes.
    path_file.write_bytes("\n".join([*paths, "import site\n"]).encode())
    others = [package for package in packages if package.folder != own]
    return [*(package for package in packages if package.folder == own), *_add_libraries(others, home, libraries)]


def _add_libraries(packages: list[Package], home: Path, folder: Path) -> list[Package]:
    """Copy the libraries that the files in `home` load. In every executable format, a file contains their names."""
    patterns = ("lib/*.so.*", "lib/*.dylib", "Library/bin/*.dll")
    offered = {
        path.name: (package, path)
        for package in packages
        for pattern in patterns
        for path in package.folder.glob(pattern)
        if package.name not in _OF_THE_SYSTEM and path.is_file()
    }
    used, unread = {}, [path for path in home.rglob("*") if path.is_file() and path.suffix != ".zip"]
    while unread:
        content = unread.pop().read_bytes().lower()
        for name in [name for name in offered if any(f"{mark}{name.lower()}\0".encode() in content for mark in "\0/")]:
            package, path = offered.pop(name)
            used[package.name] = package
            unread.append(Path(shutil.copy(path, folder / name)))
    return list(used.values())
