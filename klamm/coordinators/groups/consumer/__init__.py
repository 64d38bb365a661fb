"""In a consumer group (KIP-848), the coordinator assigns the partitions, and members send only heartbeats.

Begin with `consumer_heartbeat.py`. `upgrade.py` and `downgrade.py` convert a group from and to the classic protocol.
"""
