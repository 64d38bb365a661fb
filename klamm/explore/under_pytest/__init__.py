"""`pytest --klamm-explore`: the search of `klamm explore`, with existing tests in place of a seed and a command.

Begin with `hooks.py`, which repeats a test. `trial.py` is one repetition, and `strikes.py` has its faults.
"""
