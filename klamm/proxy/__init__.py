"""`klamm proxy`: a Kafka protocol proxy that prints, records and replays traffic, and injects faults.

It works with any client and any server. Begin with `link.py`, which joins a client connection to a server connection,
and `exchange.py`, a request with its response.
"""
