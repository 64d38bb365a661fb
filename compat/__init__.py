"""Tests with unmodified clients and tools, on klamm or on real Kafka.

Begin with README.md. `python -m compat.NAME` finds NAME in any of the folders; imports use the whole name.
"""

import os

_FOLDERS = ("clients", "storage", "chaos", "clusters", "recording", "features", "kit")
__path__ += [os.path.join(__path__[0], folder) for folder in _FOLDERS]
