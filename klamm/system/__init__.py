"""Operating system access. No other package makes platform-specific calls.

Begin with `calls.py`, the interface for files, locks, limits and signals, which `posix.py` and `windows.py` implement.
`tcp.py` and `stream.py` handle sockets, and `descriptors.py` reserves file descriptors for the log.
"""
