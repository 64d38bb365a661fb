"""The client side of Kafka's protocol.

Begin with `wire_client.py`.
"""
