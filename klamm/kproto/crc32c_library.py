"""Loads the C extension of the `crc32c` library without importing its package, to speed up startup.

Importing the package is slow because it reads its version with `importlib.metadata`, which imports 50 modules, among
them `email` and `zipfile`.
"""

from __future__ import annotations

from importlib.machinery import PathFinder
from importlib.util import find_spec, module_from_spec
from typing import Any


def extension() -> Any:
    """Return the extension module, or None if the library is not installed or has a different layout."""
    try:
        package = find_spec("crc32c")
        folders = package and package.submodule_search_locations
        spec = PathFinder.find_spec("crc32c._crc32c", folders) if folders else None
        if spec is None or spec.loader is None:
            return None
        module = module_from_spec(spec)
        spec.loader.exec_module(module)
    except (ImportError, ValueError):
        return None
    return module if hasattr(module, "crc32c") else None
