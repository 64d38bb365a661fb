"""Measures `klamm explore` on small applications, each with planted bugs and in a corrected version.

Begin with `corpus.py`, which lists the applications and their bugs. `python -m compat.features.explore` runs them.
"""
