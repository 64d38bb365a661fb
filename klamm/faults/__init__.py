"""Fault injection: rules that select requests, and their effects on a request or its response.

Begin with `rules.py`. A request's "items" are the partitions, topics, groups and transactional ids that it names
(`items.py`, `sessions.py`), and `rule_set.py` uses them to select the rules that apply. `effects.py` changes frames,
`injected_errors.py` builds responses with an error code, and `item_errors.py` splits a request in which only some items
fail. `corruption.py` breaks the CRC of fetched batches. `targets.py` has the checks of rules for the Schema Registry
and for followers. This package does no I/O; the proxy (`proxy/faults.py`) and the brokers
(`server/network/injected_fault.py`) do.
"""
