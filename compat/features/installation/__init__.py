"""Keeps the released names of the commands in `tools/release/` working, such as `python -m compat.installation`."""

from tools import release

__path__ = release.__path__
