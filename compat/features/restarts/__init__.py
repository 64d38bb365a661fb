"""Checks that clients which keep running across a restart of `klamm start` go on working.

`python -m compat.restarts` prints the table of docs/reference/restarts.md. Begin with `trial.py`.
"""
