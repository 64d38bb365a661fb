"""Finds out before a write whether records would lose their meaning, for `produce`, `copy`, seeds and the console.

It checks four things: schema ids, retention, key placement and order. `facts.py` collects what the records show, and
`target_queries.py` asks the target only what those records make relevant. The other modules decide without I/O.
`choices.py` and `messages.py` choose what the evidence settles, such as the partitioner and the Protobuf message, and
`verdicts.py` returns the findings that remain. Begin with `check.py`, which connects them. The caller enforces the
findings (`klamm/findings.py`).
"""
