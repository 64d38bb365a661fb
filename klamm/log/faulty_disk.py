"""The documented name of the disk that fails by seed."""

from klamm.log.disk.faulty_disk import FaultyDisk

__all__ = ["FaultyDisk"]
