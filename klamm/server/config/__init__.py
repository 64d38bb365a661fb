"""Configs of brokers, topics, groups, client metrics subscriptions and quotas, with Kafka's names and meanings.

Begin with `broker_config.py`, which loads a node's static configuration. `definitions.py` lists all keys. `layers.py`
and `describe.py` work out effective values and their sources. `alter.py` and `resource_rules.py` validate changes.
Importing the package imports none of these modules.
"""
