"""Checks Kafka's guarantees against the history of a workload. The compatibility kit and `compat/chaos/` both use it.

Clients record what they send, and what the server acknowledges, in a `Ledger` (`ledger.py`). `checker.py` compares
later reads with the ledger, and reports each broken guarantee as an anomaly (`anomalies.py`). This package does no I/O.
"""
