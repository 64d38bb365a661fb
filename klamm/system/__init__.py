"""Operating system access. No other package makes platform-specific calls.

Begin with `calls.py`, the interface for files, locks, limits and signals, which `posix.py` and `windows.py` implement.
`tcp.py`, `stream.py` and `tls_layer.py` handle sockets, and `descriptors.py` reserves file descriptors for the log.
"""
