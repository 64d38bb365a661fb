"""Builds the archives that bundle CPython, klamm and its dependencies, from the versions in pinned/.

    python -m tools.release.archives --here           # `make archive`: for this machine, on any system
    python -m tools.release.archives [PLATFORM...]    # `make archives`: for a release, on Debian for x86-64

Next to each archive it writes `NAME.zip.files`, with a line `SIZE CRC32 PATH` for each file. The packages in clients/
use this list to verify their cache.
"""

from __future__ import annotations

import argparse
import fnmatch
import hashlib
import shutil
import sys
import tempfile
import zipfile
from collections.abc import Iterator
from importlib.metadata import distributions
from pathlib import Path
from typing import Final

from klamm import __version__
from tools.release import conda_python
from tools.release.conda_python import VERSION, Package
from tools.release.platforms import GLIBC, TARGETS, WINDOWS, Platform, this_platform, this_target
from tools.release.programs import PINNED, ROOT, Failed, run, run_tool, uv
from tools.release.wheel_build import pure_wheel, wheel_with

SIZE_MAX: Final = 35_000_000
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
_FILES: Final = Path(__file__).with_name("archive")
_DATE: Final = (2026, 1, 1, 0, 0, 0)
_INPUTS: Final = ("klamm", "tools/release", "pyproject.toml", "hatch_build.py")
_COMPILE_NATIVE: Final = """
import pathlib, sys, hatch_build
sys.exit(hatch_build.build(hatch_build.SOURCES, pathlib.Path(sys.argv[1]), ["-I" + sys.argv[2]]) or None)
"""


def build_here(folder: Path) -> Path:
    """Build this machine's archive, unless `folder` has one from the same sources. Raises Failed.

    It needs no program except Python. The archive has native code if the machine has a C compiler.
    """
    name = _own_target()
    archive, stamp = folder / f"klamm-{__version__}-{name}.zip", folder / f".{name}.inputs"
    inputs = _digest_of_inputs()
    if all(map(Path.exists, (archive, stamp, list_of(archive)))) and stamp.read_text() == inputs + _digest(archive):
        return archive
    with tempfile.TemporaryDirectory() as temporary:
        work = Path(temporary).resolve()
        print("1 of 4: getting Python", flush=True)
        python = _own_python(work)
        print("2 of 4: building klamm's wheel", flush=True)
        wheel = _own_wheel(python, work)
        print("3 of 4: installing the dependencies, and compiling the bytecode", flush=True)
        root = _assemble(name, wheel, python, work)
        print("4 of 4: compressing the archive", flush=True)
        if TARGETS[name][0].system == GLIBC and shutil.which("strip"):
            _strip("strip", root)
        _zip(root, folder, level=3)  # level 9 saves a tenth of the size, and takes ten times as long
    stamp.write_text(inputs + _digest(archive))
    return archive


def build(name: str, folder: Path, wheels: Path | None = None) -> Path:
    """Build the release archive for one of TARGETS, with a wheel from the folder `wheels` if given. Raises Failed."""
    from tools.release.wheels import wheel_for  # needs the development environment

    platform = TARGETS[name][0]
    with tempfile.TemporaryDirectory() as temporary:
        work = Path(temporary).resolve()
        wheel = _built_wheel(platform, wheels) if wheels else wheel_for(platform, work)
        root = _assemble(name, wheel, _own_python(work), work)
        is_final = platform.system != GLIBC or _strip_if_possible(name, root)  # macOS files would need new signatures
        archive = _zip(root, folder, level=9)
    if is_final and archive.stat().st_size > SIZE_MAX:
        raise Failed(f"{archive.name} has {archive.stat().st_size:,} bytes, more than {SIZE_MAX:,}")
    return archive


def list_of(archive: Path) -> Path:
    return archive.with_name(f"{archive.name}.files")


def unpack(archive: Path, folder: Path) -> Path:
    """Unpack an archive with the modes of its files, and return its top directory."""
    with zipfile.ZipFile(archive) as file:
        for entry in file.infolist():
            Path(file.extract(entry, folder)).chmod(entry.external_attr >> 16 & 0o777)
    return folder / archive.stem


def _own_target() -> str:
    if name := this_target():
        return name
    raise Failed(
        f"there is no archive for {', '.join(this_platform())}, because conda-forge has no Python for it. "
        f"Install klamm with pipx instead, and put it on PATH: pipx install {ROOT}"
    )


def _digest(file: Path) -> str:
    return hashlib.sha256(file.read_bytes()).hexdigest()


def _digest_of_inputs() -> str:
    paths = [path for name in _INPUTS for path in (ROOT / name, *sorted((ROOT / name).rglob("*")))]
    files = [path for path in paths if path.suffix not in (".pyc", ".so") and path.is_file()]
    lines = [f"{_digest(path)} {path.relative_to(ROOT)}" for path in files]
    return hashlib.sha256(repr([lines, _has_compiler()]).encode()).hexdigest()


def _own_python(work: Path) -> Path:
    """Assemble this machine's pinned Python. It compiles the bytecode, so the user's Python can be a newer one."""
    name, home = _own_target(), work / "compiler"
    packages = conda_python.pinned_packages(name)
    conda_python.assemble(name, packages, home, str(conda_python.standard_library(name, packages)))
    return conda_python.program(name, home)


def _has_compiler() -> bool:
    if sys.platform == "darwin":  # without the developer tools, `cc` opens a dialog that installs them
        try:
            run("xcode-select", "--print-path")
        except Failed:
            return False
    return sys.platform != "win32" and any(map(shutil.which, ("cc", "gcc", "clang")))


def _own_wheel(python: Path, work: Path) -> Path:
    name, reason = _own_target(), "it needs a C compiler, and Linux or macOS"
    if _has_compiler():
        module = work / "_native.abi3.so"
        include = conda_python.python_folder(conda_python.pinned_packages(name)) / f"include/python{VERSION}"
        try:
            run_tool("hatchling", "-c", _COMPILE_NATIVE, module, include, cwd=ROOT)
            return wheel_with(module, TARGETS[name][0], [python], work)
        except Failed as error:
            reason = str(error)
    print(f"The archive works without the optional C extension, which was not built: {reason}", flush=True)
    return pure_wheel(work)


def _built_wheel(platform: Platform, folder: Path) -> Path:
    for tags in (f"cp311-abi3-{platform.tag}", "py3-none-any"):
        if (wheel := folder / f"klamm-{__version__}-{tags}.whl").exists():
            return wheel.resolve()
    raise Failed(f"{folder} has no wheel of klamm {__version__}: run `make wheels` first")


def _assemble(name: str, wheel: Path, python: Path, work: Path) -> Path:
    """Create the archive's top directory in `work`. `python` compiles the bytecode."""
    platform, root = TARGETS[name][0], work / f"klamm-{__version__}-{name}"
    packages = conda_python.pinned_packages(name)
    contents = conda_python.assemble(name, packages, root / "python")
    _add_standard_library(conda_python.standard_library(name, packages), root / "python", python)
    contents += _add_klamm(platform, wheel, root / "packages", python)
    _add_texts(platform, contents, root)
    return root


def _strip_if_possible(name: str, root: Path) -> bool:
    tool, package = ("strip", "binutils") if name == this_target() else ("llvm-strip", "llvm")
    try:
        run(ROOT / ".ci/need", f"{tool}:{package}")
    except Failed as error:
        print(f"{name} keeps its debug symbols, so it is larger: {error}", flush=True)
        return False
    _strip(tool, root)
    return True


def _strip(tool: str, root: Path) -> None:
    files = [path for path in (root / "python").rglob("*") if path.is_file() and _is_elf(path)]
    run(tool, "--strip-unneeded", *files)
    run(tool, "--strip-debug", *(root / "packages").rglob("*.so"))


def _is_elf(path: Path) -> bool:
    with path.open("rb") as file:
        return file.read(4) == b"\x7fELF"


def _add_standard_library(library: Path, home: Path, python: Path) -> None:
    sources = home / "sources"
    shutil.copytree(library, sources, ignore=shutil.ignore_patterns("lib-dynload", *conda_python.UNUSED))
    shutil.copy(_FILES / "sitecustomize.py", sources)
    _compile(python, [sources], keeps_sources=False)
    with zipfile.ZipFile(home / "python.zip", "w") as archive:
        for path in sorted(sources.rglob("*.pyc")):
            archive.writestr(zipfile.ZipInfo(path.relative_to(sources).as_posix(), _DATE), path.read_bytes())
    shutil.rmtree(sources)


def _add_klamm(platform: Platform, wheel: Path, folder: Path, python: Path) -> list[Package]:
    """Install klamm and its pinned dependencies, and return them. The pins include the extra `lz4`."""
    uv("pip", "install", "--target", folder, "--python-platform", platform.uv_name, "--python-version", VERSION,
       "--only-binary", ":all:", "--link-mode", "copy", "--no-deps", "-r", "-", wheel,
       text=(PINNED / "dependencies.txt").read_text(), env={"MACOSX_DEPLOYMENT_TARGET": "11.0"})  # fmt: skip
    for part in [path for pattern in _UNUSED_PACKAGES for path in folder.glob(pattern)]:
        shutil.rmtree(part)
    unused = [path for pattern in (*_UNUSED_OF_PACKAGES, "RECORD", "direct_url.json", "uv_*.json")
              for path in folder.rglob(pattern)]  # fmt: skip
    for path in unused:
        shutil.rmtree(path) if path.is_dir() else path.unlink(missing_ok=True)
    others = [part for part in folder.iterdir() if part.suffix != ".dist-info" and part.name != "klamm"]
    _compile(python, others, keeps_sources=False)
    _compile(python, [folder / "klamm"], keeps_sources=True)  # for its tracebacks
    return list(_installed(folder))


def _compile(python: Path, paths: list[Path], *, keeps_sources: bool) -> None:
    """Compile files of one directory. Unpacking changes file times, so the bytecode is marked unchecked (PEP 552)."""
    options = ["-q", "-f", "--invalidation-mode", "unchecked-hash", *["-b"] * (not keeps_sources)]
    run(python, "-m", "compileall", *options, *(path.name for path in paths), cwd=paths[0].parent)
    for path in [] if keeps_sources else paths:
        for source in [path] if path.suffix == ".py" else list(path.rglob("*.py")):
            source.unlink()


def _installed(folder: Path) -> Iterator[Package]:
    for info in sorted(folder.glob("*.dist-info")):
        (metadata,) = (each.metadata for each in distributions(name=info.name.split("-")[0], path=[str(folder)]))
        classes = [each.rpartition(" :: ")[2] for each in metadata.get_all("Classifier", []) if each[:7] == "License"]
        licence = ", ".join(metadata.get_all("License-Expression", classes)) or metadata["License"].splitlines()[0]
        names = ("licen[cs]e*", "copying*", "notice*", "authors*")
        texts = [path for path in info.rglob("*") if any(fnmatch.fnmatch(path.name.lower(), name) for name in names)]
        yield Package(metadata["Name"], metadata["Version"], licence, texts, info)


def _add_texts(platform: Platform, contents: list[Package], root: Path) -> None:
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
                / path.relative_to(package.folder).as_posix().removeprefix("info/").removeprefix("licenses/")
            )
            target.parent.mkdir(parents=True, exist_ok=True)
            shutil.copy(path, target)
        lines.append(f"  {package.name} {package.version}: {package.licence}")
    (root / "README.txt").write_text("\n".join(lines) + "\n", "utf-8")


def _zip(root: Path, folder: Path, level: int) -> Path:
    folder.mkdir(parents=True, exist_ok=True)
    target, programs = folder / f"{root.name}.zip", (root / "klamm", root / "python/bin/python3")
    with zipfile.ZipFile(target, "w") as archive:
        for path in sorted(path for path in root.rglob("*") if path.is_file()):
            entry = zipfile.ZipInfo(path.relative_to(root.parent).as_posix(), _DATE)
            entry.external_attr = (0o100755 if path in programs else 0o100644) << 16
            archive.writestr(entry, path.read_bytes(), zipfile.ZIP_DEFLATED, level)
        lines = [f"{entry.file_size} {entry.CRC:08x} {entry.filename}\n" for entry in archive.infolist()]
    target.with_name(f"{target.name}.files").write_bytes("".join(lines).encode())
    return target


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--into", type=Path, default=ROOT / "dist", metavar="FOLDER", help="default: dist/")
    parser.add_argument("--here", action="store_true", help="build only this machine's archive, with its own tools")
    parser.add_argument("--wheels", type=Path, metavar="FOLDER", help="use the wheels that `make wheels` has built")
    parser.add_argument("platforms", nargs="*", metavar="PLATFORM", help=f"{', '.join(TARGETS)} (default: all)")
    args = parser.parse_args()
    for name in set(args.platforms) - TARGETS.keys():
        parser.error(f"unknown platform {name}; the platforms are {', '.join(TARGETS)}")
    if args.here and (args.platforms or args.wheels):
        parser.error("--here cannot be combined with a platform or --wheels")
    for name in ["this machine"] if args.here else args.platforms or TARGETS:
        try:
            archive = build_here(args.into) if args.here else build(name, args.into, args.wheels)
        except Failed as error:
            sys.exit(f"{name}: {error}")
        print(f"built {archive.name}, {archive.stat().st_size / 1e6:.1f} MB", flush=True)


if __name__ == "__main__":
    main()
