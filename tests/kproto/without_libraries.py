"""Hides `lz4`, `zstandard` and `crc32c` from klamm, but not from the tests and clients that it is compared with.

`pytest -p tests.kproto.without_libraries` does that for a whole run.
"""

from klamm.kproto import compression, crc32c_library

installed = compression.library


def library(name):
    return installed(name) if name == "cramjam" else None


def pytest_configure():
    compression.library = library
    crc32c_library.extension = lambda: None
