"""Apache Kafka as the engine of a cluster: its jars, its nodes as processes or containers, and controls on them.

Begin with `installation.py`. Nothing here is imported unless Kafka is asked for.
"""
