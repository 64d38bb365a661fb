"""Apache Kafka as the engine of a cluster: its jars, its nodes as processes or containers, and controls on them.

`installation.py` finds Kafka, and `process.py` runs a node on a `Machine`. For a cluster, begin with `runner.py`;
`node_context.py` is the side of the controls. Nothing here is imported unless Kafka is asked for.
"""
