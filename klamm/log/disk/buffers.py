"""The types of bytes that the log accepts and returns.

A `Buffer` may be read in place. Only a writable `memoryview` is changed in place.
"""

from __future__ import annotations

from typing import TypeAlias

Buffer: TypeAlias = bytes | bytearray | memoryview
