"""The folders in which registry containers keep their schemas.

A real registry stores them in its cluster. So a store belongs to the log directories of that cluster's brokers, and
lasts as long as one of them. Its folder `owners` has a link to each directory, named after the directory's id.
"""

from __future__ import annotations

import contextlib
import os
import shutil
from collections import Counter
from collections.abc import Collection, Iterator, Mapping
from pathlib import Path

from klamm.log.dirs import meta_properties
from klamm.log.disk.disk import RealDisk


def directory_id(log_dir: Path) -> str:
    """Return the id that a log directory got when it was formatted, or ""."""
    with contextlib.suppress(OSError, meta_properties.InvalidMetaProperties):
        meta = meta_properties.read(RealDisk(), str(log_dir / meta_properties.FILE))
        if meta is not None and meta.directory_id:
            return meta.directory_id.hex()
    return ""


class Stores:
    def __init__(self, home: Path) -> None:
        """`home` also has the endpoint's containers and volumes."""
        self._home = home.resolve()
        self._folder = self._home / "schemas"
        self._users = Counter[Path]()

    @contextlib.contextmanager
    def using(self, log_dirs: Mapping[str, Path]) -> Iterator[Path]:
        """Yield the store of some log directories, which are given by their ids."""
        store = self._store_of(log_dirs)
        self.add_owners(store, log_dirs)
        self._users[store] += 1
        try:
            yield store
        finally:
            self._users[store] -= 1
            if self._users[store] == 0:
                del self._users[store]

    def _store_of(self, directory_ids: Collection[str]) -> Path:
        """Return the store that one of the log directories owns already, or else the path for a new store."""
        for directory_id in directory_ids:
            links = sorted(self._folder.glob(f"*/owners/{directory_id}"))
            if links:
                owners = links[0].parent
                return owners.parent
        return self._folder / min(directory_ids)

    def add_owners(self, store: Path, log_dirs: Mapping[str, Path]) -> None:
        (store / "owners").mkdir(parents=True, exist_ok=True)
        for each, log_dir in log_dirs.items():
            with contextlib.suppress(FileExistsError):
                (store / "owners" / each).symlink_to(log_dir)

    def is_users_folder(self, log_dir: Path) -> bool:
        return not log_dir.is_relative_to(self._home)

    def remove_orphans(self) -> None:
        """Remove the stores whose log directories klamm has deleted. A user's folder may only have been moved."""
        for store in list(self._folder.glob("*")):
            owners = [link.readlink() for link in (store / "owners").glob("*")]
            has_owner = any(self.is_users_folder(each) or os.path.exists(each) for each in owners)
            if not has_owner and not self._users[store]:
                shutil.rmtree(store, ignore_errors=True)
