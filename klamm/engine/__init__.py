"""Runs Apache Kafka in place of klamm's nodes, so that the same tests and controls work on real Kafka.

`installation.py` finds Kafka's jars, and `process.py` runs one node on a `Machine`. For a whole cluster, begin with
`runner.py`. `node_context.py` implements the controls. This package is imported only if a test asks for Kafka.
"""
