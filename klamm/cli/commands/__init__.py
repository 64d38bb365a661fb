"""Everyday commands for a running klamm or Kafka cluster: records, topics, groups, ACLs, users and quotas.

Each module parses arguments, runs `klamm.client` operations and prints the results. Begin with `parts.py`, which has
the shared helpers, and `quotas.py`, the shortest command.
"""
