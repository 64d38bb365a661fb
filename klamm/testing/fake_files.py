"""Keeps klamm on the real file system while pyfakefs replaces it for a test.

A module that is first imported during such a test keeps the fake `os`. pyfakefs also unloads that module afterwards, so
its classes would exist twice. A running broker imports many modules lazily, so to avoid both problems, all of klamm is
imported before pyfakefs is activated.

This happens only if a test really activates pyfakefs. Merely importing pyfakefs does not trigger it, because pytest
always imports pyfakefs if it is installed.
"""

from __future__ import annotations

import sys
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from functools import cache, wraps
from importlib import import_module
from typing import Any, Final

PATCHER_MODULE: Final = "pyfakefs.fake_filesystem_unittest"
_NOT_FOR_CLUSTERS: Final = (
    "klamm.cli", "klamm.engine", "klamm.explore", "klamm.handover", "klamm.kit", "klamm.proxy", "klamm.testing.plugin",
    "klamm.testing.plugin_watcher", "klamm.__main__",
)  # fmt: skip
_LIBRARIES: Final = ("crc32c", "cramjam", "lz4.frame", "zstandard", "zlib", "regex", "jwt", "ctypes", "encodings.idna")
"""The libraries that a running broker imports lazily."""
_REPLACED_NAMES: Final = frozenset({"os", "shutil", "fcntl", "Path"})


def _patcher_class() -> Any:
    return getattr(sys.modules.get(PATCHER_MODULE), "Patcher", None)


def is_in_use() -> bool:
    """Return whether a fake file system is active."""
    return bool(getattr(_patcher_class(), "REF_COUNT", 0))


@contextmanager
def paused() -> Iterator[None]:
    """Switch back to the real file system inside the block. This affects all threads."""
    patcher = _patcher_class().PATCHER if is_in_use() else None
    if patcher is None or not getattr(patcher, "is_patching", True):
        yield
        return
    patcher.pause()
    try:
        yield
    finally:
        patcher.resume()


def prepare() -> None:
    """Protect klamm from pyfakefs, if pyfakefs has been imported. Call this before importing anything for a cluster."""
    if (patcher_class := _patcher_class()) is not None:
        _exempt_before_use(patcher_class)
        if is_in_use():
            _load_all()


@cache
def _exempt_before_use(patcher_class: Any) -> None:
    set_up = patcher_class.setUp

    @wraps(set_up)
    def set_up_without_klamm(*arguments: object, **options: object) -> object:
        if not is_in_use():
            _exempt(patcher_class)
        return set_up(*arguments, **options)

    patcher_class.setUp = set_up_without_klamm


@cache
def _exempt(patcher_class: Any) -> None:
    """Make pyfakefs skip klamm's modules, so that a broker in this process keeps using real files."""
    _load_all()
    own = [module for name, module in list(sys.modules.items()) if name.startswith("klamm.")]
    patcher_class.SKIPMODULES.update(module for module in own if not _REPLACED_NAMES.isdisjoint(vars(module)))
    patcher_class.clear_fs_cache()


@cache
def _load_all() -> None:
    with paused():
        _load("klamm")
        for name in _LIBRARIES:
            with suppress(ImportError):
                import_module(name)


def _load(package: str) -> None:
    from pkgutil import iter_modules

    for module in iter_modules(import_module(package).__path__, f"{package}."):
        if module.name not in _NOT_FOR_CLUSTERS:
            with suppress(ImportError, AssertionError):  # a module for another OS, or a library that is not installed
                _load(module.name) if module.ispkg else import_module(module.name)
