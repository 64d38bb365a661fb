"""Fault injection: rules that select requests, and what they do to the request or its response.

Begin with `rules.py`. `rule_set.py` selects the rules for a request by its items (`items.py`, `sessions.py`).
`effects.py` changes frames, `injected_errors.py` builds responses with an error code, and `item_errors.py` divides a
request of which only some items fail. Nothing here sends or waits: the proxy and the brokers do.
"""
