"""Named volumes. Each is a folder with the data, and with a file that has the volume's name and labels."""

from __future__ import annotations

import hashlib
import json
import shutil
from collections.abc import Mapping
from pathlib import Path
from typing import Final

from klamm.log.disk.disk import RealDisk
from klamm.testcontainers.errors import ApiError
from klamm.tuples import NamedTuple

ANONYMOUS: Final = "klamm-anonymous-"
"""The prefix of a volume that ends with its last container."""
_DESCRIPTION: Final = "volume.json"


class Volume(NamedTuple):
    name: str
    labels: Mapping[str, str]
    folder: Path

    @property
    def data(self) -> Path:
        """The folder that containers mount."""
        return self.folder / "data"


class Volumes:
    def __init__(self, folder: Path, scratch: Path) -> None:
        """`scratch` is a folder on the same file system, which is emptied at each startup."""
        self._folder = folder
        self._scratch = scratch

    def _folder_of(self, name: str) -> Path:
        parent = self._scratch / "anonymous" if name.startswith(ANONYMOUS) else self._folder
        # A name may be too long for a file, or differ from another only in letter case.
        return parent / hashlib.sha256(name.encode(errors="replace")).hexdigest()[:32]

    def find(self, name: str) -> Volume | None:
        file = self._folder_of(name) / _DESCRIPTION
        return _read(file) if file.exists() else None

    def all(self) -> list[Volume]:
        return [_read(file) for file in sorted(self._folder.glob(f"*/{_DESCRIPTION}"))]

    def create(self, name: str, labels: Mapping[str, str]) -> Volume:
        """Create a volume, or return the existing one."""
        volume = self.find(name)
        if volume is None:
            volume = Volume(name, labels, self._folder_of(name))
            volume.data.mkdir(parents=True, exist_ok=True)
            description = json.dumps({"name": name, "labels": labels})
            RealDisk().write_atomic(str(volume.folder / _DESCRIPTION), description.encode())
        return volume

    def remove(self, volume: Volume) -> None:
        """Move the volume away first, so that a kill cannot leave half of its data for the next container."""
        shutil.rmtree(volume.folder.rename(self._scratch / volume.folder.name))


def _read(file: Path) -> Volume:
    try:
        described = json.loads(file.read_bytes())
        return Volume(described["name"], described["labels"], file.parent)
    except (ValueError, LookupError, TypeError):
        raise ApiError(400, f"{file} is damaged: delete that file, and the volume keeps its data") from None
