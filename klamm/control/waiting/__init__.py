"""The `wait` control. It never returns early: a wait that cannot tell whether its condition holds keeps waiting.

Begin with `waits.py`. `lag.py` computes an upper bound of a group's unread records. `lag_doubts.py` finds the
groups that have no lag because they have read nothing.
"""
