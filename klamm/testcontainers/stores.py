"""The folders for what a real cluster keeps besides its records: a registry's schemas, and ZooKeeper's metadata.

A store belongs to the log directories of that cluster's brokers, and lasts as long as one of them. Its folder
`owners` has a link to each directory, named after the directory's id.
"""

from __future__ import annotations

import contextlib
import os
import shutil
from collections import Counter
from collections.abc import Iterator, Mapping
from pathlib import Path

from klamm.log.dirs import meta_properties
from klamm.log.disk.disk import RealDisk
from klamm.runtime.entropy import SystemEntropy


def read_properties(log_dir: Path) -> meta_properties.MetaProperties | None:
    """Return a log directory's identity, or None if it is not formatted."""
    with contextlib.suppress(OSError, meta_properties.InvalidMetaProperties):  # the node reports it when it starts
        return meta_properties.read(RealDisk(), str(log_dir / meta_properties.FILE))
    return None


def directory_id(log_dir: Path) -> str:
    """Return the id that a log directory got when it was formatted, or ""."""
    properties = read_properties(log_dir)
    return properties.directory_id.hex() if properties and properties.directory_id else ""


class Stores:
    def __init__(self, home: Path, name: str) -> None:
        """The stores are in the folder `name`. `home` also has the endpoint's containers and volumes."""
        self._home = home.resolve()
        self._folder = self._home / name
        self._users = Counter[Path]()

    def using(self, log_dirs: Mapping[str, Path]) -> contextlib.AbstractContextManager[Path]:
        """Hold the store of some log directories, which are given by their ids."""
        store = next(filter(None, map(self.find, log_dirs)), None) or self.new()
        self.add_owners(store, log_dirs)
        return self.holding(store)

    @contextlib.contextmanager
    def holding(self, store: Path) -> Iterator[Path]:
        """Keep a store from being removed."""
        self._users[store] += 1
        try:
            yield store
        finally:
            self._users[store] -= 1
            if self._users[store] == 0:
                del self._users[store]

    def find(self, directory_id: str) -> Path | None:
        """Return the store that a log directory owns."""
        for store in sorted(self._folder.glob("*")):
            if (store / "owners" / directory_id).is_symlink():
                return store
        return None

    def named(self, name: str) -> Path | None:
        return next((store for store in self._folder.glob("*") if store.name == name), None)

    def new(self) -> Path:
        """Return the path for a new store."""
        return self._folder / SystemEntropy().uuid().hex()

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
