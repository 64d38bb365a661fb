"""The compatibility kit: `klamm compat run` runs protocol cases and client suites on two brokers, and prints a score
card.

Begin with `command.py`. `differential/` has the cases and their comparison.
"""
