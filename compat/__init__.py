"""Tests that use unmodified clients and tools, against klamm or real Kafka.

Begin with README.md. `python -m compat.NAME` finds NAME in any subfolder, but imports need the full module path.
"""

import os

_FOLDERS = ("clients", "storage", "chaos", "clusters", "recording", "features", "kit")
__path__ += [os.path.join(__path__[0], folder) for folder in _FOLDERS]
