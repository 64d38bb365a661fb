"""The files of a container: a temporary folder, in which each mount is a symbolic link."""

from __future__ import annotations

import contextlib
import errno
import io
import os
import posixpath
import re
import shutil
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
_IMAGE_FOLDERS: Final = (
    "/tmp", "/home/appuser", "/root", "/usr/bin", "/usr/local/bin", "/etc/kafka/secrets", "/etc/kafka/docker",
    "/etc/confluent/docker", "/etc/redpanda", "/opt/kafka/config", "/opt/bitnami/kafka/config", "/mnt/shared/config",
    "/var/lib/kafka", "/var/log",
)  # fmt: skip
"""The folders of the images into which people copy files."""
_ARCHIVE_BYTES_MAX: Final = 2 << 30
_ARCHIVE_ENTRIES_MAX: Final = 100_000


class Files:
    """The files that were copied or mounted into a container. Its methods take absolute paths inside the container."""

    def __init__(self, root: Path) -> None:
        root.mkdir(parents=True)
        self.root = root
        self.variables = {CONTAINER_ROOT: str(root)}
        """What a node's variables need in addition, so that it looks for the container's files in `root`."""
        self._mounts: dict[str, bool] = {}
        """Whether each mount is read-only, by its path."""
        self._created_sources: list[Path] = []
        self.copies: dict[str, str] = {}
        """The source of each file that the image's start script has copied, by the path of the copy."""
        self.configured: bytes | None = None
        """What `kafka.properties` had when Confluent's `configure` ran. The real script replaces that content."""
        for folder in _IMAGE_FOLDERS:
            self.real(folder).mkdir(parents=True, exist_ok=True)

    def real(self, path: str) -> Path:
        """Return where a file is on this machine."""
        return Path(container_path(self.variables, path))

    def mount(self, source: Path, target: str, *, is_read_only: bool, creates_source: bool = True) -> None:
        """Make `source` appear at `target`. With `creates_source`, a missing source is created as a folder."""
        target = posixpath.normpath(target)
        if target.endswith("/docker.sock"):  # none of the container's programs can use it
            return
        link = self.real(target)
        if link == self.root:
            raise Refused("nothing can be mounted at /")
        # A link inside another mount would be created in the user's own directory.
        covers_mount = any(self.real(other).is_relative_to(link) for other in self._mounts)
        if covers_mount or self.is_in_mount(target):
            raise Refused(f"the mount at {target} overlaps another mount, which klamm does not support")
        if creates_source and source.name != "docker.sock":
            self._created_sources.append(source)
            self.create_sources()
        if link.is_dir():
            shutil.rmtree(link)
        link.parent.mkdir(parents=True, exist_ok=True)
        link.symlink_to(source)
        self._mounts[target] = is_read_only

    def create_sources(self) -> None:
        """Create the mounts' missing sources as folders. Docker does that at each startup."""
        for source in self._created_sources:
            with contextlib.suppress(OSError):  # it exists, or needs root. Then only a program that uses it fails
                source.mkdir(parents=True)

    def with_real_paths(self, text: str, escape: Callable[[str], str] = str) -> str:
        """Replace the container's paths in lines of `name=value`, or in Java's `-Dname=value` options."""
        if re.search(r"(?i)\bkeytab\s*=", text):
            raise Refused("klamm's containers do not support Kerberos")

        def real(match: re.Match[str]) -> str:
            before, path = filter(None, match.groups())
            return before + escape(str(self.real(path.strip('"'))))

        return _PATHS.sub(real, text)

    def is_in_mount(self, path: str) -> bool:
        return self._mount_of(path) is not None

    def is_mount(self, path: str) -> bool:
        return path in self._mounts

    def _mount_of(self, path: str) -> str | None:
        return next((mount for mount in self._mounts if self.real(path).is_relative_to(self.real(mount))), None)

    def writable(self, path: str) -> Path:
        """Return where a file is on this machine, and create its folder. Raises OSError if it must not be written."""
        real = self._checked_for_writing(path)
        real.parent.mkdir(parents=True, exist_ok=True)
        return real

    def _checked_for_writing(self, path: str) -> Path:
        """Return where a file is on this machine. Raises OSError if it must not be written.

        Every write goes through this method. With its links resolved, the path must stay inside the writable mount in
        which it begins, or else inside the container's own folder.
        """
        mount = self._mount_of(path)
        if mount is not None and self._mounts[mount]:
            raise PermissionError(errno.EROFS, "Read-only file system")
        real = self.real(path)
        resolved = Path(os.path.realpath(real))
        if not resolved.is_relative_to(os.path.realpath(self.real(mount or "/"))):
            raise PermissionError(errno.EACCES, f"a link leads {path} out of {mount or 'the container'}")
        if resolved.exists() and not (resolved.is_file() or resolved.is_dir()):
            raise PermissionError(errno.EACCES, f"{path} is not a file or a directory")
        return real

    def writable_tree(self, folder: str) -> Path:
        """Like `writable`, for a broker, which may write anywhere below `folder`.

        Nothing is created, because the broker may still refuse to start.
        """
        real = self._checked_for_writing(folder)
        visited = set()
        for parent, folders, names in os.walk(real, followlinks=True):
            resolved = os.path.realpath(parent)
            if resolved in visited:
                folders.clear()
                continue
            visited.add(resolved)
            for name in [*folders, *names]:
                entry = Path(parent, name)
                if entry.is_symlink():
                    self._checked_for_writing(f"/{entry.relative_to(self.root)}")
        return real

    def extract(self, folder: str, archive: bytes) -> None:
        """Unpack a tar archive. Modes and owners are dropped, because only klamm reads the files."""
        try:
            with tarfile.open(fileobj=io.BytesIO(archive)) as tar:
                for member in _limited_members(tar):
                    path = f"{folder}/{member.name}"
                    if member.isdir():
                        if not self.real(path).is_dir():
                            self.writable(path).mkdir()
                    elif member.isfile() and (content := tar.extractfile(member)) is not None:
                        with self.writable(path).open("wb") as file:
                            shutil.copyfileobj(content, file)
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


def _limited_members(tar: tarfile.TarFile) -> list[tarfile.TarInfo]:
    """Return an archive's entries. Raises Refused if they are too much, as a small compressed archive can be."""
    members = []
    size = 0
    for member in tar:
        members.append(member)
        size += max(member.size, 0)
        if size > _ARCHIVE_BYTES_MAX or len(members) > _ARCHIVE_ENTRIES_MAX:
            limits = f"{_ARCHIVE_BYTES_MAX >> 30} GiB or {_ARCHIVE_ENTRIES_MAX:,} entries"
            raise Refused(f"the unpacked archive has more than {limits}: mount the files instead")
    return members
