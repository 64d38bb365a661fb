"""What klamm needs of `shutil`, which imports three compression libraries: import this module where it is used.

A function must not import `shutil` itself. Beside pyfakefs it would get the fake one (`klamm/testing/fake_files.py`).
"""

import shutil


def remove_tree(path: str) -> None:
    """Remove a directory with its content. Raises OSError."""
    shutil.rmtree(path)


def disk_space(path: str) -> tuple[int, int]:
    """The total and the usable bytes of the file system of a path. Raises OSError."""
    total, _, usable = shutil.disk_usage(path)
    return total, usable
