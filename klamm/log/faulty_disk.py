"""The public import path of `FaultyDisk`, the fault-injecting disk for tests."""

from klamm.log.disk.faulty_disk import FaultyDisk

__all__ = ["FaultyDisk"]
