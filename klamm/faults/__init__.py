"""Fault injection: rules that select requests, and what they do to the request or its response.

Begin with `rules.py`. `rule_set.py` selects a rule for a request, `effects.py` changes frames and `injected_errors.py`
builds responses with an error code. Nothing here sends or waits: the proxy and the brokers do.
"""
