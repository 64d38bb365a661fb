"""The files of `--secure`. Their folder can also have the user's own keys, which klamm never replaces."""

from __future__ import annotations

import os
import tempfile
from collections.abc import Iterable
from pathlib import Path

from klamm.server.config.values import ConfigError


def refuse_foreign(foreign: Iterable[Path]) -> None:
    """Raises ConfigError if there are files that klamm would have to replace, but has not made."""
    paths = list(foreign)
    if paths:
        names = ", ".join(path.name for path in paths)
        expected = f"a folder without {names}: klamm replaces only files that it has made. Choose another folder"
        raise ConfigError("--secure-dir", str(paths[0].parent), expected)


def write_private(path: Path, content: bytes) -> None:
    """Write a file that only its owner can read. It is complete or absent, so that the next start recognizes it."""
    path.parent.mkdir(parents=True, exist_ok=True)
    descriptor, temporary = tempfile.mkstemp(dir=path.parent, prefix=f".{path.name}-")
    with os.fdopen(descriptor, "wb") as file:
        file.write(content)
    os.replace(temporary, path)
