"""The controls that write and read topics, records, transactions and committed offsets.

Begin with `transactions.py`, the shortest.
"""
