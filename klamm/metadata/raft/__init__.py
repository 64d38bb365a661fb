"""The nodes agree on the metadata log with KRaft. This package has the protocol, without I/O.

Begin with `core.py`, which turns an input into effects; `replica.py` has the state that the roles share.
"""
