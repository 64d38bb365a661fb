"""Runs uv, zig and the other programs that build and install. Build tools go into the cache, without root."""

from __future__ import annotations

import hashlib
import os
import subprocess
import sys
import sysconfig
import tempfile
import urllib.request
from collections.abc import Callable, Mapping
from importlib.util import find_spec
from pathlib import Path
from typing import Final

ROOT: Final = Path(__file__).resolve().parents[2]
PINNED: Final = Path(__file__).with_name("pinned")


class Failed(RuntimeError):
    """A program ended with an error. The message has the end of its output."""


def run(*command: str | Path, cwd: Path | None = None, env: Mapping[str, str] = {}, text: str = "") -> str:
    """Return the output of a command. `env` is added to the environment, and `text` is its input. Raises Failed."""
    try:
        done = subprocess.run(command, cwd=cwd, env={**os.environ, **env}, input=text, capture_output=True,
                              encoding="utf-8", errors="replace", check=False)  # fmt: skip
    except OSError as error:
        raise Failed(str(error)) from None
    if done.returncode:
        output = (done.stdout + done.stderr).strip()[-1500:]
        raise Failed(f"{Path(command[0]).name} ended with status {done.returncode}: {output}")
    return done.stdout


def cached(name: str, create: Callable[[Path], object]) -> Path:
    """Return a directory in the build cache. On first use, `create` fills it under a temporary name."""
    folder = Path(os.environ.get("KLAMM_CACHE") or ROOT / ".cache").resolve() / name
    if not folder.exists():
        folder.parent.mkdir(parents=True, exist_ok=True)
        with tempfile.TemporaryDirectory(dir=folder.parent) as work:
            create(Path(work, "new"))
            try:
                Path(work, "new").rename(folder)
            except OSError:
                if not folder.exists():  # otherwise another process was faster
                    raise
    return folder


def run_tool(
    tool: str, *arguments: str | Path, cwd: Path | None = None, env: Mapping[str, str] = {}, text: str = ""
) -> str:
    """Run Python with the packages of `pinned/TOOL.txt` on its path. Raises Failed."""
    pins = PINNED / f"{tool}.txt"
    key = hashlib.sha256(pins.read_bytes() + sysconfig.get_platform().encode()).hexdigest()[:12]
    options = ("--quiet", "--disable-pip-version-check", "--no-compile", "--no-deps", "--only-binary", ":all:")

    def install(folder: Path) -> None:
        run(sys.executable, *pip(), "install", *options, "-r", pins, "--target", folder, env={"PIP_USER": "0"})

    path = cached(f"tools/{tool}-{key}", install)
    return run(sys.executable, *arguments, cwd=cwd, env={"PYTHONPATH": str(path), **env}, text=text)


def pip() -> tuple[str | Path, ...]:
    """Return Python's arguments to run pip. Debian's Python comes without it, and only root can add the package."""
    if find_spec("pip"):
        return "-m", "pip"
    url, _, digest = (PINNED / "pip.txt").read_text().split()[-1].partition("#")

    def download(folder: Path) -> None:
        try:
            with urllib.request.urlopen(url, timeout=60) as response:
                content = response.read()
        except OSError as error:
            raise Failed(f"this Python has no pip, and {url} cannot be downloaded: {error}") from None
        if hashlib.sha256(content).hexdigest() != digest:
            raise Failed(f"{url} does not have the pinned SHA-256 digest {digest}")
        folder.mkdir()
        (folder / "pip.whl").write_bytes(content)

    return (cached(f"tools/pip-{digest[:12]}", download) / "pip.whl/pip",)


def uv(*arguments: str | Path, env: Mapping[str, str] = {}, text: str = "") -> str:
    """Run uv. Like pip, it trusts the system's certificates, which include those of a company's proxy."""
    settings = {"UV_PYTHON": sys.executable, "UV_PYTHON_DOWNLOADS": "never", "UV_NO_CONFIG": "1"}
    settings |= {"UV_SYSTEM_CERTS": os.environ.get("UV_SYSTEM_CERTS", "1"), **env}
    if find_spec("uv"):
        return run(sys.executable, "-m", "uv", "--quiet", *arguments, env=settings, text=text)
    return run_tool("uv", "-m", "uv", "--quiet", *arguments, env=settings, text=text)


def zig(*arguments: str | Path) -> None:
    """Run zig. It is no development dependency, because it takes 400 MB."""
    run_tool("ziglang", "-m", "ziglang", *arguments)
