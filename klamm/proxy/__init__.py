"""`klamm proxy`: a Kafka protocol proxy that prints, records and replays traffic, and injects faults.

It works with any client and any server. Begin with `link.py`, which joins a client connection to a server connection,
and `exchange.py`, a request with its response.

Frames pass through two `Lane`s, which keep them in order when some are delayed. Bodies are decoded only if something
needs them: `addresses.py` replaces broker addresses, `versions.py` hides unknown API versions, `printer.py` prints,
`trace.py` records, and `faults.py` applies fault rules.

`replay.py` replays a trace, and `variables.py` maps the ids that the server generates to those in the trace.
`normalize.py` defines what may differ between two correct responses. The compatibility kit uses the same definition.
"""
