"""Time, waiting and long work on the event loop.

Begin with `clock.py` and `reply.py`.
"""
