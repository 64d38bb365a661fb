"""Fault injection: rules that select requests, and their effects on a request or its response.

Begin with `rules.py`. `rule_set.py` selects the rules for a request by its items, such as topics and groups
(`items.py`, `sessions.py`). `effects.py` changes frames, `injected_errors.py` builds responses with an error code, and
`item_errors.py` splits a request in which only some items fail. This package does no I/O; the proxy and the brokers do.
"""
