"""In a classic group, the members agree on an assignment with JoinGroup and SyncGroup.

Begin with `classic_group.py` for the state, and `classic_join.py` for a rebalance.
"""
