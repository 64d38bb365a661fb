"""The commands for daily work with a running cluster, klamm or Kafka: records, topics, groups, ACLs, users and quotas.

Each module parses arguments, runs operations of `klamm.client`, and prints their results. Begin with `parts.py`, which
has what they share, and `quotas.py`, the shortest.
"""
