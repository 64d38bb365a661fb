"""The files of a container: a temporary folder, in which each mount is a symbolic link."""

from __future__ import annotations

import io
import os
import posixpath
import re
import tarfile
from collections.abc import Callable
from pathlib import Path
from typing import Final

from klamm.server.config.sources.environment import CONTAINER_ROOT, container_path
from klamm.testcontainers.errors import ApiError, Refused

_PATHS: Final = re.compile(
    r"^([ \t]*(?:[\w.-]+\.location|java\.security\.auth\.login\.config)[ \t]*[=: ][ \t]*)(\S(?:.*\S)?)"
    r"|(\.url[ \t]*[=: ][ \t]*file:)(\S+)"
    r"|(-D[\w.]+(?:login\.config|Store|krb5\.conf)=)(\"[^\"]+\"|\S+)",
    re.MULTILINE,
)
"""The settings whose values are paths. Each alternative has a group for the text before the path, and one for it."""


class Files:
    """The files that were copied or mounted into a container. Its methods take absolute paths inside the container."""

    def __init__(self, root: Path) -> None:
        root.mkdir(parents=True)
        self.root = root
        self.variables = {CONTAINER_ROOT: str(root)}
        """What a node's variables need in addition, so that it looks for the container's files in `root`."""
        self._mounts: dict[str, bool] = {}
        """Whether each mount is read-only, by its path."""

    def real(self, path: str) -> Path:
        """Return where a file is on this machine."""
        return Path(container_path(self.variables, path))

    def mount(self, source: Path, target: str, *, is_read_only: bool) -> None:
        target = posixpath.normpath(target)
        # A link inside another mount would be created in the user's own directory.
        if self._mount_of(target) is not None or self.real(target).exists():
            raise Refused(f"the mount at {target} overlaps another mount, which klamm does not support")
        self.real(target).parent.mkdir(parents=True, exist_ok=True)
        self.real(target).symlink_to(source)
        self._mounts[target] = is_read_only

    def with_real_paths(self, text: str, escape: Callable[[str], str] = str) -> str:
        """Replace the container's paths in lines of `name=value`, or in Java's `-Dname=value` options."""
        if re.search(r"(?i)\bkeytab\s*=", text):
            raise Refused("klamm's containers do not support Kerberos")

        def real(match: re.Match[str]) -> str:
            before, path = filter(None, match.groups())
            return before + escape(str(self.real(path.strip('"'))))

        return _PATHS.sub(real, text)

    def is_real_in_mount(self, real: str) -> bool:
        """Return whether a path on this machine leads into one of the mounts."""
        return self._mount_of(real.removeprefix(str(self.root))) is not None

    def is_mount(self, path: str) -> bool:
        return path in self._mounts

    def _mount_of(self, path: str) -> str | None:
        return next((mount for mount in self._mounts if self.real(path).is_relative_to(self.real(mount))), None)

    def writable(self, path: str) -> Path:
        """Return where a file is on this machine, and create its folder. Raises OSError in a read-only mount."""
        if self._mounts.get(self._mount_of(path) or ""):
            raise PermissionError(0, "Read-only file system")
        self.real(path).parent.mkdir(parents=True, exist_ok=True)
        return self.real(path)

    def extract(self, folder: str, archive: bytes) -> None:
        """Unpack a tar archive. Modes and owners are dropped, because only klamm reads the files."""
        try:
            with tarfile.open(fileobj=io.BytesIO(archive)) as tar:
                for member in tar:
                    path = f"{folder}/{member.name}"
                    if member.isdir():
                        if not self.real(path).is_dir():
                            self.writable(path).mkdir()
                    elif member.isfile() and (content := tar.extractfile(member)) is not None:
                        self.writable(path).write_bytes(content.read())
                    else:
                        raise Refused(f"{member.name} is not a file or a directory, so it cannot be copied")
        except (tarfile.TarError, EOFError) as error:
            raise ApiError(400, f"the body is not a tar archive: {error}") from None
        except OSError as error:
            raise ApiError(400, f"cannot copy into {folder}: {error.strerror}") from None

    def archive(self, path: str) -> bytes:
        """Return a file or a directory as a tar archive."""
        if not self.real(path).exists():
            raise ApiError(404, f"Could not find the file {path}: klamm's containers lack the files of the image")
        packed = io.BytesIO()
        with tarfile.open(fileobj=packed, mode="w") as tar:
            tar.add(os.path.realpath(self.real(path)), self.real(path).name)
        return packed.getvalue()
