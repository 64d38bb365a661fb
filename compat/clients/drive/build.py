"""Builds the Go and Node client programs into the cache directory.

A build's name is derived from its sources, so an unchanged program is built only once. Each build is made under a
temporary name and then renamed, so an interrupted build leaves no partial result.
"""

from __future__ import annotations

import hashlib
import os
import shutil
import subprocess
import tempfile
from collections.abc import Sequence
from pathlib import Path

from compat.harness.kafka_jars import cache_dir, cache_lock, program

BUILD_TIMEOUT_S = 900
DRIVE = Path(__file__).resolve().parent


def go_program_path(source: Path, uses: Sequence[Path]) -> Path:
    """Return where `go_program` keeps its build, without building it."""
    files = [path for folder in (source, *uses) for path in _files(folder, "*.go", "go.mod", "go.sum")]
    return cache_dir() / "go" / f"{source.name}-{_digest(files)}"


def go_program(source: Path, *, uses: Sequence[Path] = (), has_cgo: bool = False) -> Path:
    """Build the Go module in `source`, and return its executable. `uses` are the local modules that it imports."""
    place = go_program_path(source, uses)
    with cache_lock(f"go-{source.name}"):
        if not place.exists():
            place.parent.mkdir(exist_ok=True)
            with tempfile.TemporaryDirectory(dir=place.parent) as beside:
                built = Path(beside) / source.name
                # Use exactly the modules in go.sum. Flags such as -trimpath would make Go compile the standard library
                # and the client again, although `go vet` and `go test` have put them into its cache.
                command = [program("go"), "build", "-mod=readonly", "-o", str(built), "."]
                _run(command, source, {**os.environ, "CGO_ENABLED": str(int(has_cgo))})
                built.rename(place)
    return place


def go_test_binary(source: Path, module: str, tags: str) -> Path:
    """Build `module`'s test binary with `tags`, and return its path. The go.mod in `source` selects the version."""
    place = cache_dir() / "go" / f"{module.rpartition('/')[2]}.test-{_digest(_files(source, 'go.mod', 'go.sum'))}"
    with cache_lock(f"go-test-{source.name}"):
        if not place.exists():
            place.parent.mkdir(exist_ok=True)
            environment = {**os.environ, "CGO_ENABLED": "0"}
            _run([program("go"), "mod", "download", module], source, environment)
            folder = _run([program("go"), "list", "-m", "-f", "{{.Dir}}", module], source, environment).strip()
            with tempfile.TemporaryDirectory(dir=place.parent) as beside:
                built = Path(beside) / "tests"
                # Build in the module's own folder, because its test dependencies are only in its own go.sum.
                command = [program("go"), "test", "-c", "-mod=readonly", "-tags", tags, "-o", str(built), "."]
                _run(command, Path(folder), environment)
                built.rename(place)
    return place


def go_tool(package: str) -> Path:
    """Run `go install` for `package` ("path@version"), and return the executable."""
    place = cache_dir() / "go" / package.replace("/", "_")
    with cache_lock("go-tool"):
        if not place.exists():
            place.parent.mkdir(exist_ok=True)
            with tempfile.TemporaryDirectory(dir=place.parent) as beside:
                _run([program("go"), "install", package], Path(beside), {**os.environ, "GOBIN": beside})
                (Path(beside) / package.partition("@")[0].rpartition("/")[2]).rename(place)
    return place


def _node_files(source: Path) -> list[Path]:
    return [*_files(source, "package.json", "package-lock.json"), *_files(source, "*.js")]


def node_package_path(source: Path) -> Path:
    """Return where `node_package` keeps its build, without building it."""
    return cache_dir() / "node" / f"{source.name}-{_digest(_node_files(source))}"


def node_package(source: Path) -> Path:
    """Install the Node program in `source` into the cache with `npm ci`, unless it is there, and return its folder."""
    place = node_package_path(source)
    with cache_lock(f"node-{source.name}"):
        if not place.exists():
            place.parent.mkdir(exist_ok=True)
            with tempfile.TemporaryDirectory(dir=place.parent) as beside:
                built = Path(beside) / source.name
                built.mkdir()
                for path in _node_files(source):
                    shutil.copy(path, built)
                _run([program("npm"), "ci", "--no-audit", "--no-fund", "--ignore-scripts"], built, dict(os.environ))
                built.rename(place)
    return place


def _files(folder: Path, *patterns: str) -> list[Path]:
    return sorted(path for pattern in patterns for path in folder.glob(pattern))


def _digest(files: Sequence[Path]) -> str:
    digest = hashlib.sha256()
    for path in files:
        content = path.read_bytes()
        digest.update(f"{path.parent.name}/{path.name} {len(content)}\n".encode() + content)
    return digest.hexdigest()[:16]


def _run(command: Sequence[str], directory: Path, environment: dict[str, str]) -> str:
    """Run a command, and return its output. Raises RuntimeError with that output if it fails."""
    done = subprocess.run(
        command, cwd=directory, env=environment, stdin=subprocess.DEVNULL, capture_output=True, text=True,
        timeout=BUILD_TIMEOUT_S, check=False,
    )  # fmt: skip
    if done.returncode != 0:
        raise RuntimeError(f"{' '.join(command)} failed:\n{(done.stdout + done.stderr)[-6000:]}")
    return done.stdout
