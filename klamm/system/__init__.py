"""What klamm needs of the operating system. No other package makes a call that only some systems have.

Begin with `calls.py`, the interface for files, locks and limits, which `posix.py` implements. `tcp.py` and `stream.py`
have the sockets, and `descriptors.py` keeps file descriptors free for the log.
"""
