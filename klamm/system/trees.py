"""Wraps the parts of `shutil` that klamm uses.

Import this module lazily, because `shutil` loads three compression libraries. Do not import `shutil` itself inside a
function instead, because under pyfakefs that import returns the fake module (see `klamm/testing/fake_files.py`).
"""

import shutil


def remove_tree(path: str) -> None:
    """Remove a directory with its content. Raises OSError."""
    shutil.rmtree(path)


def disk_space(path: str) -> tuple[int, int]:
    """Return the total and usable bytes of the file system that holds `path`. Raises OSError."""
    total, _, usable = shutil.disk_usage(path)
    return total, usable
