"""The controls that disturb a cluster: fault rules, stopped nodes, rebalances, expired logins and skipped time.

Begin with `groups.py`, which has both sides of a small control.
"""
