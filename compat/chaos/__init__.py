"""These suites inject faults under load, and check that nothing acknowledged is lost or duplicated.

Begin with `loop.py`, the loop that all of them run. `load.py` has the usual workloads: their clients (`workers.py`)
write what was acknowledged into the ledger, and `read_back.py` reads the brokers' data for the checker. The ledger and
the checker are in `compat/history/`. Each folder adds a fault and a command (`command.py`);
`kill_loop/` is the smallest.
"""
