"""What klamm needs of the operating system. No other package makes a call that only some systems have.

Begin with `calls.py`, the interface for files, locks, limits and signals, which `posix.py` and `windows.py` implement.
`tcp.py` and `stream.py` have the sockets, and `descriptors.py` keeps file descriptors free for the log.
"""
