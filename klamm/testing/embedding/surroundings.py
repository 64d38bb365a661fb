"""Gives each cluster of a shared process the working directory and environment that its own process would have had."""

from __future__ import annotations

import contextlib
import os
import re
from collections.abc import Mapping
from typing import Final

_OF_THE_PROCESS: Final = re.compile(
    r"(PYTHON|LD_|DYLD_|SSL_|OPENSSL_|LC_).*|.*_PROXY|KLAMM_PURE_PYTHON|LANG|TZ|PATH|HOME|USERPROFILE|TMPDIR|TE?MP",
    re.IGNORECASE,
)
"""The variables that Python or a library reads, and that therefore cannot differ between the clusters of a process."""


class NeedsNewProcess(Exception):
    """A cluster needs another working directory or environment than this process can give it."""


class Surroundings:
    """Follows the working directory and environment of the program that starts the clusters.

    The first request describes the program at the time when it started this process. Later requests are compared with
    the first one, not with this process, because a launcher script may have changed the directory or set variables.
    """

    def __init__(self) -> None:
        self._first_directory: str | None = None
        self._first_environment: Mapping[str, str] | None = None
        self._own_directory: str | None = None
        with contextlib.suppress(OSError):  # it has been deleted
            self._own_directory = os.getcwd()

    def environment(self, given: Mapping[str, str] | None) -> Mapping[str, str]:
        """Return this process's variables, with the program's changes since its first request.

        Raises NeedsNewProcess.
        """
        if given is None:
            return os.environ
        if self._first_environment is None:
            self._first_environment = given
        environ = dict(os.environ)
        for name in sorted({name for name, _ in given.items() ^ self._first_environment.items()}):
            if _OF_THE_PROCESS.fullmatch(name):
                raise NeedsNewProcess(f"the variable {name} has changed since this process started")
            if name in given:
                environ[name] = given[name]
            else:
                environ.pop(name, None)
        return environ

    def enter(self, given: str | None, *, is_idle: bool) -> None:
        """Change to a cluster's working directory. Raises NeedsNewProcess if running clusters use another one.

        A cluster resolves relative paths for as long as it runs, so the directory can only change while `is_idle`.
        """
        self._first_directory = self._first_directory or given
        directory = self._own_directory if given in (None, self._first_directory) else given
        if directory is None:
            return
        try:
            if is_idle:
                os.chdir(directory)
            elif not os.path.samefile(directory, os.curdir):
                raise NeedsNewProcess("the running clusters have another working directory")
        except (OSError, ValueError) as error:
            raise NeedsNewProcess(f"cannot change to the working directory: {error}") from None

    def leave(self) -> None:
        """Leave the working directory, because Windows cannot delete a directory that a process is in."""
        if self._own_directory is not None:
            with contextlib.suppress(OSError):
                os.chdir(os.path.abspath(os.sep))
