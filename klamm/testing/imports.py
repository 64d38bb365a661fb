"""Runs a callback when a library is imported, even if the test imports the library while the cluster is running."""

from __future__ import annotations

import sys
from collections.abc import Callable, Sequence
from functools import cache
from importlib.machinery import ModuleSpec, PathFinder
from types import ModuleType


@cache
def when_imported(name: str, callback: Callable[[], None]) -> None:
    """Call `callback` once: now if the module is loaded, or else at the end of its import."""
    if name in sys.modules:
        callback()
    else:
        # Do not insert at index 0: pyfakefs puts its own finder there, and later removes whatever is first.
        position = next((index for index, finder in enumerate(sys.meta_path) if finder is PathFinder), 0)
        sys.meta_path.insert(position, _Watch(name, callback))


class _Watch:
    def __init__(self, name: str, callback: Callable[[], None]) -> None:
        self._name, self._callback = name, callback

    def find_spec(self, name: str, path: Sequence[str] | None, target: object = None) -> ModuleSpec | None:
        if name != self._name or (spec := PathFinder.find_spec(name, path)) is None or spec.loader is None:
            return None
        execute = spec.loader.exec_module

        def execute_and_call(module: ModuleType) -> None:
            execute(module)
            self._callback()

        spec.loader.exec_module = execute_and_call  # type: ignore[method-assign]
        return spec
