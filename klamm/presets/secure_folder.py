"""Manages the files in `--secure-dir`.

The directory can also hold the user's own keys, which klamm never overwrites.
"""

from __future__ import annotations

import contextlib
import os
import tempfile
from collections.abc import Iterable
from pathlib import Path
from typing import Final

from klamm.runtime.entropy import SystemEntropy
from klamm.server.config.values import ConfigError
from klamm.server.security.node_secret import NODE_USER, is_secret, new_secret
from klamm.system.text_files import read_limited

SECRET_FILE: Final = f"{NODE_USER}.secret"


def stored_secret(folder: Path) -> str:
    """Return the inter-node password stored in `folder`, or "" if it is missing, unreadable or invalid."""
    with contextlib.suppress(OSError):
        text = read_limited(folder / SECRET_FILE).decode("latin-1").strip()
        return text if is_secret(text) else ""
    return ""


def kept_secret(folder: Path) -> str:
    """Return the inter-node password, creating and storing it on first use so that joined nodes can keep using it."""
    if secret := stored_secret(folder):
        return secret
    secret = new_secret(SystemEntropy())
    if not os.path.lexists(folder / SECRET_FILE):
        with contextlib.suppress(OSError):  # only needed if other nodes join
            write_private(folder / SECRET_FILE, f"{secret}\n".encode())
    return secret


def refuse_foreign(foreign: Iterable[Path]) -> None:
    """Raise ConfigError if `foreign` lists any files, which klamm did not create and must not overwrite."""
    paths = list(foreign)
    if paths:
        names = ", ".join(path.name for path in paths)
        expected = f"a folder without {names}: klamm replaces only files that it has made. Choose another folder"
        raise ConfigError("--secure-dir", str(paths[0].parent), expected)


def write_private(path: Path, content: bytes) -> None:
    """Write a file that only its owner can read. The write is atomic, so the next startup never sees a partial file."""
    path.parent.mkdir(parents=True, exist_ok=True)
    descriptor, temporary = tempfile.mkstemp(dir=path.parent, prefix=f".{path.name}-")
    with os.fdopen(descriptor, "wb") as file:
        file.write(content)
    os.replace(temporary, path)
