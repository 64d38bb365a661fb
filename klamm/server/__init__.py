"""The Kafka server: a node serves the Kafka protocol as a broker, a controller, or both.

Begin with `node.py`, which starts and stops a node, and `broker.py`, which holds the dependencies of the request
handlers. A request travels through `network/` to its module in `handlers/`. `replication/` manages the partitions.
"""
