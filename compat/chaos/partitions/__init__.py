"""Tests that acknowledged records and topics survive network partitions between cluster nodes.

Begin with `__main__.py`. `network.py` drops the packets, `metadata_load.py` creates and deletes topics meanwhile, and
`linearizable.py` checks the responses to these requests.
"""
