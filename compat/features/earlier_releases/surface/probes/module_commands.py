"""Prints those of the modules on stdin that `python -m` can run."""

from __future__ import annotations

import json
import sys
from importlib.util import find_spec
from pathlib import Path


def _is_runnable(module: str) -> bool:
    try:
        spec = find_spec(module)
    except ModuleNotFoundError:  # a package above it is missing
        return False
    if spec is None:
        return False
    if spec.submodule_search_locations is not None:
        return find_spec(f"{module}.__main__") is not None
    return '__name__ == "__main__"' in Path(str(spec.origin)).read_text("utf-8")


if __name__ == "__main__":
    print(json.dumps({f"python -m {name}": [] for name in json.load(sys.stdin) if _is_runnable(name)}))
