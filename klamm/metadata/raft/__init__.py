"""The KRaft protocol, with which the nodes agree on the metadata log. This package does no I/O.

Begin with `core.py`, which turns an input (such as a request or a timer tick) into effects, the I/O actions that the
caller must execute. `replica.py` has the state that the roles share.
"""
