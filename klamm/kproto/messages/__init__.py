"""Kafka's requests and responses, with one module per API. Import only the modules that you need.

Begin with a short one, such as `heartbeat.py`.
"""
