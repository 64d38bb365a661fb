"""In a streams group (KIP-1071), the coordinator assigns the tasks of a Kafka Streams application.

Begin with `streams_heartbeat.py`.
"""
