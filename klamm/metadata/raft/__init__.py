"""The KRaft protocol, with which the nodes agree on the metadata log. This package does no I/O.

Begin with `core.py`, which turns an input into effects. `replica.py` has the state that the roles share.
"""
