"""`pytest --klamm-explore`: the search of `klamm explore`, with existing tests in place of a seed and a command.

Begin with `hooks.py`, which repeats a test. `trial.py` is a repetition without a fault, and `fault_trial.py` one with
a fault from `strikes.py`.
"""
