"""A log remembers its producers, so that it can refuse duplicates and follow transactions.

Begin with `producer_state.py`.
"""
