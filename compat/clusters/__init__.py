"""These suites check that clusters of klamm behave as those of Kafka do, and that their nodes can be mixed.

Begin with `cluster_tools/`.
"""
