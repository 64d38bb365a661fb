"""Manages the files in `--secure-dir`.

The clients' files are in the directory itself. The secrets that only nodes need are in `klamm-private` below it.
The directory can also hold the user's own keys, which klamm never moves or overwrites.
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
from klamm.system.privacy import ignore_in_git, ignoring_new, seen_by_git
from klamm.system.text_files import read_limited

SECRET_FILE: Final = f"{NODE_USER}.secret"
PRIVATE: Final = "klamm-private"
_CLIENT_SECRETS: Final = ("client.key", "client.p12", "client.properties", "alice.pem", "bob.pem")


def secret_path(folder: Path, name: str) -> Path:
    """Return the path of a node's secret.

    It is among the clients' files only if it is the user's own, or if `move_secret` could not write to the directory.
    """
    beside = folder / name
    is_link_to_private = beside.is_symlink() and beside.readlink() == Path(PRIVATE, name)
    return beside if os.path.lexists(beside) and not is_link_to_private else folder / PRIVATE / name


def prepare_folder(folder: Path) -> None:
    """Create the directories, so that neither git nor other users get a secret. A later write reports a failure."""
    with contextlib.suppress(OSError):
        with ignoring_new([folder]):
            folder.mkdir(parents=True, exist_ok=True)
            (folder / PRIVATE).mkdir(mode=0o700, exist_ok=True)
        ignore_in_git(folder, (f"/{name}" for name in _CLIENT_SECRETS))  # the other files may be the user's
        ignore_in_git(folder / PRIVATE)


def refuse_showing_to_git(folder: Path, paths: Iterable[Path]) -> None:
    """Raise ValueError if git would see one of these new files with a client's secret.

    That can only happen if the folder has the user's own `.gitignore`, which klamm does not change.
    """
    names = [path.name for path in paths if path.name in _CLIENT_SECRETS and not path.exists()]
    if names and (folder / ".gitignore").exists() and (seen := seen_by_git(folder, names)):
        raise ValueError(
            f"git would see the secrets in {', '.join(seen)}: add each name as a line to {folder / '.gitignore'}, "
            "or choose another folder with --secure-dir"
        )


def move_secret(folder: Path, name: str, *, leaves_link: bool = False) -> None:
    """Move one of klamm's secrets from among the clients' files, where a stored directory can have it, if possible."""
    beside, private = folder / name, folder / PRIVATE / name
    if beside.is_file() and not beside.is_symlink():
        prepare_folder(folder)
        with contextlib.suppress(OSError):
            beside.replace(private)
            if leaves_link:
                beside.symlink_to(Path(PRIVATE, name))


def stored_secret(folder: Path) -> str:
    """Return the inter-node password stored in `folder`, or "" if it is missing, unreadable or invalid."""
    with contextlib.suppress(OSError):
        text = read_limited(secret_path(folder, SECRET_FILE)).decode("latin-1").strip()
        return text if is_secret(text) else ""
    return ""


def kept_secret(folder: Path) -> str:
    """Return the inter-node password, creating and storing it on first use so that joined nodes can keep using it."""
    if secret := stored_secret(folder):
        move_secret(folder, SECRET_FILE)
        return secret
    secret = new_secret(SystemEntropy())
    if not os.path.lexists(path := secret_path(folder, SECRET_FILE)):
        prepare_folder(folder)
        with contextlib.suppress(OSError):  # only needed if other nodes join
            write_private(path, f"{secret}\n".encode())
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
