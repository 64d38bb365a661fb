"""This program records facts about consumer, share and streams groups with Kafka's own classes.

Begin with `__main__.py`, which runs the Java programs.
"""
