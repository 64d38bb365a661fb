"""Checks Kafka's guarantees under load: many clients work on one server at once, and their history is checked.

Begin with `checks.py`, which lists the checks and the clients of each. `load.py` runs them, `restart.py` restarts the
server meanwhile, and `results.py` enters the outcome in the report. `compat/history/` judges what the clients read.
"""
