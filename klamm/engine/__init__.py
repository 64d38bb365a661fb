"""Runs Apache Kafka in place of klamm's nodes, so that the same tests and controls work on real Kafka.

`installation.py` finds Kafka's jars, and `process.py` runs one node on a `Machine`. For a whole cluster, begin with
`runner.py`. `node_context.py` implements the controls. This package is imported only if a test asks for Kafka.

The runner always runs in a child process, which stops the nodes when the test process exits. A `Machine` runs the JVMs,
either locally or in one container for the whole cluster; the tests in `compat/` use the same `process.py`. Each broker
advertises a proxy (`fault_proxy.py`), which applies the fault rules and records fetches and errors. The controls run
unchanged with a `KafkaNodeContext`, which implements `control/engine_interface.py` with admin requests. Only `reset`
has a separate implementation.
"""
