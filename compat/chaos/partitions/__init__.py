"""Nodes of a cluster are cut off from each other, and acknowledged records and topics must survive that.

Begin with `__main__.py`. `network.py` loses the packets, `metadata_load.py` creates and deletes topics meanwhile, and
`linearizable.py` checks the responses to these requests.
"""
