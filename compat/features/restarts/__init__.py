"""Checks that clients which keep running across a restart of `klamm start` go on working.

`python -m compat.features.restarts` prints the results in README.md. Begin with `trial.py`.
"""
