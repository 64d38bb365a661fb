"""`klamm proxy` runs between any client and any server. It shows, records and replays their traffic, and injects
faults.

Begin with `link.py`, which joins two connections, and `exchange.py`.
"""
