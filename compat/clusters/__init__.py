"""Clusters of klamm behave as those of Kafka do, and the nodes of both can be mixed.

Begin with `cluster_tools/`.
"""
