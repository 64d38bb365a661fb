"""The producer state of a log, which detects duplicate batches and tracks open transactions.

Begin with `producer_state.py`.
"""
