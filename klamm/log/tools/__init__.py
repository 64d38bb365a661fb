"""The commands `klamm log dump`, `verify` and `repair` work on files. The broker does not import them.

Begin with `dump/batch_walk.py`, which all three read with.
"""
