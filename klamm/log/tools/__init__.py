"""The offline tools `klamm log dump`, `verify` and `repair`. The broker does not import them.

Begin with `dump/batch_walk.py`, the batch reader that all three use.
"""
