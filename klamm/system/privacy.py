"""Keeps the files that klamm writes out of git, and its secrets away from other users."""

from __future__ import annotations

import contextlib
import os
import stat
from collections.abc import Iterable, Iterator, Sequence


def ignore_in_git(directory: str | os.PathLike[str], patterns: Iterable[str] = ("*",)) -> None:
    """Give a directory a `.gitignore`, unless it has one or cannot be written."""
    with contextlib.suppress(OSError), open(os.path.join(directory, ".gitignore"), "x", encoding="utf-8") as file:
        file.writelines(f"{line}\n" for line in ("# Written by klamm", *patterns))


def seen_by_git(directory: str | os.PathLike[str], names: Sequence[str]) -> list[str]:
    """Return the names that git would offer to add in a directory. There are none without git or a repository."""
    import subprocess

    with contextlib.suppress(OSError):
        done = subprocess.run(["git", "check-ignore", "--", *names], cwd=directory, capture_output=True, check=False)
        if done.returncode in (0, 1):  # 1 says that no name is ignored
            return [name for name in names if os.fsencode(name) not in done.stdout.splitlines()]
    return []


@contextlib.contextmanager
def ignoring_new(directories: Iterable[str | os.PathLike[str]]) -> Iterator[None]:
    """Hide from git those of the directories that get their first files in the block. Others may be the user's."""
    unused = [path for path in directories if not _has_files(path)]
    try:
        yield
    finally:
        for path in filter(_has_files, unused):
            ignore_in_git(path)


def _has_files(directory: str | os.PathLike[str]) -> bool:
    with contextlib.suppress(OSError), os.scandir(directory) as entries:
        return next(entries, None) is not None
    return False


def close_to_others(path: str | os.PathLike[str] | int) -> None:
    """Take all permissions from the group and from others, unless they may write.

    Write permission shows that the user shares the files on purpose, for example with a Kafka that runs as another
    user. Nothing changes on a file system without modes, or if the file is another user's.
    """
    with contextlib.suppress(OSError):
        mode = stat.S_IMODE(os.stat(path).st_mode)
        closed = (0 if mode & stat.S_IWGRP else stat.S_IRWXG) | (0 if mode & stat.S_IWOTH else stat.S_IRWXO)
        if mode & closed and os.name == "posix":
            os.chmod(path, mode & ~closed)
