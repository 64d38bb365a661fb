"""Tests that run the same steps with each client library.

Begin with `scenario.py`. `drive/` controls the client programs that are written in other languages.
"""
