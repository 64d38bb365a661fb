"""Time, waiting and long work on the event loop.

Begin with `seams.py`, which has the clock, and `reply.py`.
"""
