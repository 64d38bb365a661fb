"""Builds the archives that bundle CPython, klamm and its dependencies, for all platforms. Needs Linux and micromamba.

    python -m tools.release.archives [--into FOLDER] [PLATFORM...]    # `make archives`; the default is dist/

Next to each archive it writes `NAME.zip.files`, with a line `SIZE CRC32 PATH` for each file. The packages in clients/
use this list to verify their cache.
"""

from __future__ import annotations

import argparse
import fnmatch
import json
import shutil
import sys
import tempfile
import zipfile
from collections.abc import Iterable, Iterator
from importlib.metadata import distributions
from pathlib import Path
from typing import Final, NamedTuple

from compat.harness.kafka_jars import ROOT, cache_dir, cache_lock
from klamm import __version__
from tools.release import wheels
from tools.release.programs import Failed, run, uv
from tools.release.pythons import ARM, GLIBC, MACOS, PLATFORMS, WINDOWS, X86, Platform, python
from tools.release.pythons import this_platform as here

VERSION: Final = "3.11"
SIZE_MAX: Final = 35_000_000
_PLATFORMS: Final = {(each.system, each.processor): each for each in PLATFORMS}
TARGETS: Final = {
    "linux-x86_64": (_PLATFORMS[GLIBC, X86], "linux-64"),
    "linux-arm64": (_PLATFORMS[GLIBC, ARM], "linux-aarch64"),
    "macos-arm64": (_PLATFORMS[MACOS, ARM], "osx-arm64"),
    "windows-x86_64": (_PLATFORMS[WINDOWS, X86], "win-64"),
}
"""The name of an archive -> its platform, and the name that conda-forge has for that."""
_UNUSED: Final = (
    "site-packages", "__pycache__", "test", "idlelib", "tkinter", "turtle*", "lib2to3", "ensurepip", "distutils",
    "venv", "pydoc_data", "config-3*", "sqlite3", "curses", "msilib", "dbm", "*.ico",
    "_tkinter.*", "_sqlite3.*", "_curses*", "readline.*", "nis.*", "_crypt.*", "_msi.*", "_test*", "*_test.*", "xx*",
    "_xx*", "ossaudiodev.*", "audioop.*", "winsound.*", "_dbm.*", "_gdbm.*",
)  # fmt: skip
"""Parts of Python. Some would bring libraries under the GPL."""
_UNUSED_OF_PACKAGES: Final = (
    "*.pyi",
    "*.pyx",
    "*.pxd",
    "*.pxi",
    "*.c",
    "*.h",
    "*.cpp",
    "*.hpp",
    "*.exe",
    "tests",
    ".lock",
)
_UNUSED_PACKAGES: Final = ("bin", "klamm/kit", "[pP]ygments*", "markdown_it*", "mdurl*")
"""The compatibility kit needs pytest, and klamm prints neither code nor Markdown with `rich`."""
_OF_THE_SYSTEM: Final = ("ucrt", "libgcc")
_FILES: Final = Path(__file__).with_name("archive")
_DATE: Final = (2026, 1, 1, 0, 0, 0)


class _Package(NamedTuple):
    name: str
    version: str
    licence: str
    licence_files: Iterable[Path]
    folder: Path


def build(name: str, folder: Path) -> Path:
    """The archive of one of TARGETS. Raises Failed, NoPython."""
    platform, subdir = TARGETS[name]
    with tempfile.TemporaryDirectory() as work:
        root = Path(work, f"klamm-{__version__}-{name}")
        contents = _add_python(platform, _conda_packages(subdir), root / "python")
        contents += _add_klamm(platform, Path(work), root / "packages")
        if platform.system == GLIBC:  # a stripped file of macOS would need a new signature
            tool = "strip" if (platform.system, platform.processor) == here() else "llvm-strip"
            run(ROOT / ".ci/need", "strip:binutils" if tool == "strip" else "llvm-strip:llvm")
            files = [path for path in (root / "python").rglob("*") if path.is_file() and _is_elf(path)]
            run(tool, "--strip-unneeded", *files)
            run(tool, "--strip-debug", *(path for path in (root / "packages").rglob("*.so")))
        _add_texts(platform, contents, root)
        archive = _zip(root, folder)
    if archive.stat().st_size > SIZE_MAX:
        raise Failed(f"{archive.name} has {archive.stat().st_size:,} bytes, more than {SIZE_MAX:,}")
    return archive


def _is_elf(path: Path) -> bool:
    with path.open("rb") as file:
        return file.read(4) == b"\x7fELF"


def _conda_packages(subdir: str) -> list[_Package]:
    """As conda-forge has built them. An installation would write its own path into the files, and break signatures."""
    root = cache_dir() / "conda"
    variables = {"CONDA_OVERRIDE_OSX": "11.0", "CONDA_OVERRIDE_GLIBC": "2.28", "CONDA_PKGS_DIRS": str(root / "pkgs")}
    with cache_lock("conda"):
        plan = run("micromamba", "create", "-y", "-q", "-r", root, "-n", subdir, "--platform", subdir, "--json",
                   "--download-only", "--override-channels", "-c", "conda-forge", f"python={VERSION}.*",
                   env=variables)  # fmt: skip
    unpacked = {}
    for pattern in ("*/info/index.json", "*/*/*/*/*/info/index.json"):  # by the version of micromamba
        for index in (root / "pkgs").glob(pattern):
            unpacked[json.loads(index.read_text()).get("subdir"), index.parents[1].name] = index.parents[1]
    packages = []
    for row in json.loads(plan)["actions"]["LINK"]:
        folder = unpacked[row["subdir"], f"{row['name']}-{row['version']}-{row['build']}"]
        texts = [path for path in folder.glob("info/licenses/**/*") if path.suffix.lower() not in (".docx", ".rtf")]
        packages.append(_Package(row["name"], row["version"], row["license"], texts, folder))
    return packages


def _add_python(platform: Platform, packages: list[_Package], home: Path) -> list[_Package]:
    """Returns the packages of which it has used a file."""
    (own,) = (package for package in packages if package.name == "python")
    if platform.system == WINDOWS:
        library, modules, libraries = own.folder / "Lib", home / "DLLs", home
        shutil.copytree(own.folder / "DLLs", modules, ignore=shutil.ignore_patterns(*_UNUSED))
        for name in ("python.exe", "python3.dll", f"python{VERSION.replace('.', '')}.dll"):
            shutil.copy(own.folder / name, home)
        paths, path_file = ["python.zip", "DLLs", "../packages"], home / "python._pth"
    else:
        library, libraries = own.folder / f"lib/python{VERSION}", home / "lib"
        modules = libraries / f"python{VERSION}/lib-dynload"  # they look for their libraries two folders up
        shutil.copytree(library / "lib-dynload", modules, ignore=shutil.ignore_patterns(*_UNUSED))
        (home / "bin").mkdir()
        shutil.copy(own.folder / f"bin/python{VERSION}", home / "bin/python3")
        paths = ["../python.zip", f"../lib/python{VERSION}/lib-dynload", "../../packages"]
        path_file = home / "bin/python3._pth"
    # With this file Python ignores PYTHONPATH and its like, also in klamm's child processes.
    path_file.write_text("\n".join([*paths, "import site\n"]))
    sources = home / "sources"
    shutil.copytree(library, sources, ignore=shutil.ignore_patterns("lib-dynload", *_UNUSED))
    shutil.copy(_FILES / "sitecustomize.py", sources)
    _compile(sources, keeps_sources=False)
    with zipfile.ZipFile(home / "python.zip", "w") as archive:
        for path in sorted(sources.rglob("*.pyc")):
            archive.writestr(zipfile.ZipInfo(path.relative_to(sources).as_posix(), _DATE), path.read_bytes())
    shutil.rmtree(sources)
    return [own, *_add_libraries([package for package in packages if package.name != "python"], home, libraries)]


def _add_libraries(packages: list[_Package], home: Path, folder: Path) -> list[_Package]:
    """A program has the names of its libraries among its bytes, in every format."""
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


def _add_klamm(platform: Platform, work: Path, folder: Path) -> list[_Package]:
    """With its dependencies, which it returns. It has native code if this machine can load that."""
    uv("pip", "install", "--target", folder, "--python-platform", platform.uv_name, "--python-version", VERSION,
       "--only-binary", ":all:", "--link-mode", "copy", wheels.wheel_for(platform, work),
       env={"MACOSX_DEPLOYMENT_TARGET": "11.0"})  # fmt: skip
    for part in [path for pattern in _UNUSED_PACKAGES for path in folder.glob(pattern)]:
        shutil.rmtree(part)
    unused = [path for pattern in (*_UNUSED_OF_PACKAGES, "RECORD", "direct_url.json", "uv_*.json")
              for path in folder.rglob(pattern)]  # fmt: skip
    for path in unused:
        shutil.rmtree(path) if path.is_dir() else path.unlink(missing_ok=True)
    for part in folder.iterdir():
        if part.suffix != ".dist-info":
            _compile(part, keeps_sources=part.name == "klamm")  # for its tracebacks
    return list(_installed(folder))


def _installed(folder: Path) -> Iterator[_Package]:
    for info in sorted(folder.glob("*.dist-info")):
        (metadata,) = (each.metadata for each in distributions(name=info.name.split("-")[0], path=[str(folder)]))
        classes = [each.rpartition(" :: ")[2] for each in metadata.get_all("Classifier", []) if each[:7] == "License"]
        licence = ", ".join(metadata.get_all("License-Expression", classes)) or metadata["License"].splitlines()[0]
        names = ("licen[cs]e*", "copying*", "notice*", "authors*")
        texts = [path for path in info.rglob("*") if any(fnmatch.fnmatch(path.name.lower(), name) for name in names)]
        yield _Package(metadata["Name"], metadata["Version"], licence, texts, info)


def _compile(path: Path, *, keeps_sources: bool) -> None:
    """Unpacking changes the times of files, so the bytecode says that it needs no check (PEP 552)."""
    options = [
        "-q",
        "-f",
        "--invalidation-mode",
        "unchecked-hash",
        "-s",
        str(path.parent),
        *["-b"] * (not keeps_sources),
    ]
    run(*python(_PLATFORMS[here()], VERSION).command, "-m", "compileall", *options, path)
    for source in () if keeps_sources else [path] if path.suffix == ".py" else list(path.rglob("*.py")):
        source.unlink()


def _add_texts(platform: Platform, contents: list[_Package], root: Path) -> None:
    shutil.copy(_FILES / ("klamm.cmd" if platform.system == WINDOWS else "klamm"), root)
    lines = [(_FILES / "README.txt").read_text()]
    for package in sorted(contents, key=lambda package: package.name.lower()):
        texts = [path for path in package.licence_files if path.is_file()]
        if not texts:
            raise Failed(f"{package.name} {package.version} has no text of its licence")
        for path in texts:
            target = (
                root
                / "licenses"
                / package.name
                / str(path.relative_to(package.folder)).removeprefix("info/").removeprefix("licenses/")
            )
            target.parent.mkdir(parents=True, exist_ok=True)
            shutil.copy(path, target)
        lines.append(f"  {package.name} {package.version}: {package.licence}")
    (root / "README.txt").write_text("\n".join(lines) + "\n")


def _zip(root: Path, folder: Path) -> Path:
    folder.mkdir(parents=True, exist_ok=True)
    target, programs = folder / f"{root.name}.zip", (root / "klamm", root / "python/bin/python3")
    with zipfile.ZipFile(target, "w") as archive:
        for path in sorted(path for path in root.rglob("*") if path.is_file()):
            entry = zipfile.ZipInfo(path.relative_to(root.parent).as_posix(), _DATE)
            entry.external_attr = (0o100755 if path in programs else 0o100644) << 16
            archive.writestr(entry, path.read_bytes(), zipfile.ZIP_DEFLATED, 9)
        lines = [f"{entry.file_size} {entry.CRC:08x} {entry.filename}\n" for entry in archive.infolist()]
    target.with_name(f"{target.name}.files").write_text("".join(lines))
    return target


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--into", type=Path, default=ROOT / "dist", metavar="FOLDER")
    parser.add_argument("platforms", nargs="*", metavar="PLATFORM", help=f"{', '.join(TARGETS)} (default: all)")
    args = parser.parse_args()
    for name in set(args.platforms) - TARGETS.keys():
        parser.error(f"unknown platform {name}; the platforms are {', '.join(TARGETS)}")
    for name in args.platforms or TARGETS:
        try:
            archive = build(name, args.into)
        except Failed as error:
            sys.exit(f"{name}: {error}")
        print(f"built {archive.name}, {archive.stat().st_size / 1e6:.1f} MB", flush=True)


if __name__ == "__main__":
    main()
