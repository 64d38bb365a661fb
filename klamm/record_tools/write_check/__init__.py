"""Warns before records are written if they would lose their meaning, for `produce`, `copy`, seeds and the console.

It checks four things: schema ids, retention, key placement and order. `facts.py` collects what the records show,
`target_queries.py` asks the target only what those records make relevant, and `verdicts.py` judges both without I/O.
Begin with `check.py`, which connects them. Nothing here changes or refuses a record.
"""
