"""Updates klamm to a new Kafka release: records its protocol and settings, shows the changes, and applies them.

Begin with `__main__.py`, which has the steps.
"""
