"""Runs uv, zig and the other programs that build and install."""

from __future__ import annotations

import os
import subprocess
import sys
from collections.abc import Mapping
from pathlib import Path


class Failed(RuntimeError):
    """A program ended with an error. The message has the end of its output."""


def run(*command: str | Path, cwd: Path | None = None, env: Mapping[str, str] = {}, text: str = "") -> str:
    """The output of a command. `env` is added to the environment, and `text` is its input. Raises Failed."""
    try:
        done = subprocess.run(
            command, cwd=cwd, env={**os.environ, **env}, input=text, capture_output=True, text=True, check=False
        )
    except OSError as error:
        raise Failed(str(error)) from None
    if done.returncode:
        output = (done.stdout + done.stderr).strip()[-1500:]
        raise Failed(f"{Path(command[0]).name} ended with status {done.returncode}: {output}")
    return done.stdout


def uv(*arguments: str | Path, env: Mapping[str, str] = {}, text: str = "") -> str:
    settings = {"UV_PYTHON": sys.executable, "UV_PYTHON_DOWNLOADS": "never", "UV_NO_CONFIG": "1"}
    return run(sys.executable, "-m", "uv", "--quiet", *arguments, env={**settings, **env}, text=text)


def zig(*arguments: str | Path) -> None:
    """zig is no dependency for development, as it takes 400 MB."""
    uv("tool", "run", "--from", "ziglang", "python-zig", *arguments)
