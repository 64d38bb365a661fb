"""Checks Kafka's guarantees under load, by running many clients against one server and checking what they observe.

Each guarantee has its own load test, which the code calls a "check". Start reading at `checks.py`, which lists the
checks and their clients. `load.py` runs the clients, `restart.py` restarts the server while they run, and `results.py`
adds the outcome to the report. `compat/history/` compares what the clients read with what was written.
"""
