"""In a streams group (KIP-1071), the coordinator assigns the tasks of a Kafka Streams application.

Begin with `streams_heartbeat.py`.

The coordinator keeps the application's topology. A task gets a new owner only after the previous owner has released it.
Each response lists the missing internal topics, and `server/streams_topics.py` asks the controller to create them.
"""
