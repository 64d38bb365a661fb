"""The Kafka server: a node serves the Kafka protocol as a broker, a controller, or both.

Begin with `node.py`, which starts and stops a node, and `broker.py`, which holds the dependencies of the request
handlers. A request travels through `network/` to its module in `handlers/`. `replication/` manages the partitions.

`node.py` joins the quorum, loads the logs, and starts its services in order: replicas, coordinators, listeners,
compaction and periodic tasks. A new subsystem is a `Service` (`service.py`) in that list. Before any partition changes,
`lost_data.py` compares the log directories with the metadata. It reports missing replicas to the controller, or refuses
to start.

`broker_lifecycle.py` registers a broker, sends its heartbeats, and shuts it down. Requests to the controller go through
`network/controller_channel.py`, as a direct call if the controller is in the same process. Client requests for the
controller are forwarded in an Envelope (`network/forwarding.py`).
"""
